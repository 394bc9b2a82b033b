// SPDX-License-Identifier: Apache-2.0

// Package yamlfile reads the YAML and JSON files that users write: manifests and the configuration file.
//
// It decodes the text, splits it into documents and converts them to JSON with the libraries that kubectl uses.
// Where kubectl silently drops a part of a file, as it does with the first of two equal keys, this package returns
// an error. It also finds the line of each field, and checks each document against the limits before converting it.
//
// [Documents] reads a configuration file, [Objects] reads Kubernetes objects and Lists, and a [Dir] reads a directory of
// them.
package yamlfile
