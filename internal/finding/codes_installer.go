// SPDX-License-Identifier: Apache-2.0

package finding

// The container install-cni reports these codes.
const (
	// CNIDirectoryWrong means that the container runtime looks for CNI files in another directory than the one
	// that picot was given. picot then installs nothing, so that other pods keep starting.
	CNIDirectoryWrong Code = "CNIDirectoryWrong"
	// CNIDirectoryUnknown means that containerd does not answer the question where it looks for CNI files.
	CNIDirectoryUnknown Code = "CNIDirectoryUnknown"
	// CNIPrimaryMissing means that the node has no CNI configuration whose plugins picot could run before its own.
	CNIPrimaryMissing Code = "CNIPrimaryMissing"
	// CNIPrimaryUnreadable means that the cluster's own CNI configuration cannot be read or decoded.
	CNIPrimaryUnreadable Code = "CNIPrimaryUnreadable"
	// CNIPrimaryUnsupported means that the cluster's own CNI configuration has no plugin, names a missing one, or has
	// no CNI version that picot supports. picot also reports it if containerd runs more than one configuration.
	CNIPrimaryUnsupported Code = "CNIPrimaryUnsupported"
	// CNIConfigurationHidden means that the container runtime prefers another CNI configuration to picot's.
	CNIConfigurationHidden Code = "CNIConfigurationHidden"
	// CNINotInstalled means that picot's CNI plugin or its configuration is missing or cannot be written, or that
	// the image's plugin does not start.
	CNINotInstalled Code = "CNINotInstalled"
	// CNIConfigurationContested means that another program keeps renaming, removing or rewriting the CNI
	// configuration that runs picot, as Cilium does with cni.exclusive.
	CNIConfigurationContested Code = "CNIConfigurationContested"
)
