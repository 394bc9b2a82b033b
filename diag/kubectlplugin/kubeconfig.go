// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/spf13/pflag"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // kubectl's values of auth-provider
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/cli"
)

// addKubectlFlags adds the flags that "kubectl options" lists. Scripts pass them to every command of kubectl, so a
// command ignores those that it has no use for.
func (o *options) addKubectlFlags(f *pflag.FlagSet) {
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "kubeconfig `file` (default: as kubectl)")
	names := clientcmd.RecommendedConfigOverrideFlags("")
	names.ClusterOverrideFlags.APIServer.ShortName = "s"
	clientcmd.BindOverrideFlags(&o.overrides, f, names)
	f.Func("as-user-extra", "`KEY=VALUE` to impersonate for the operation; can be repeated", o.addUserExtra)
	addLogLevel(f, "v")

	hidden := pflag.NewFlagSet("", pflag.ContinueOnError)
	hidden.AddFlag(klogFlag("vmodule"))
	// These control features that the plugin does not have.
	for _, name := range []string{"cache-dir", "kuberc", "profile", "profile-output"} {
		hidden.String(name, "", "")
	}
	hidden.Duration("log-flush-frequency", 0, "")
	hidden.Bool("match-server-version", false, "")
	hidden.Bool("warnings-as-errors", false, "")
	hidden.VisitAll(func(x *pflag.Flag) { x.Hidden = true })
	f.AddFlagSet(hidden)
	cli.SkipValueChecks(f) // in kubectl, an empty value means the default
}

// klogFlag returns one of the flags of kubectl's log.
func klogFlag(name string) *pflag.Flag {
	var logging flag.FlagSet
	klog.InitFlags(&logging)
	return pflag.PFlagFromGoFlag(logging.Lookup(name))
}

// addLogLevel adds kubectl's flag --v. The shorthand may be empty.
func addLogLevel(f *pflag.FlagSet, shorthand string) {
	level := klogFlag("v")
	level.Shorthand = shorthand
	level.Usage = "log `level`, as in kubectl; 6 prints each request to the API server"
	f.AddFlag(level)
}

func (o *options) addUserExtra(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok {
		return errors.New("write it as KEY=VALUE")
	}
	user := &o.overrides.AuthInfo
	if user.ImpersonateUserExtra == nil {
		user.ImpersonateUserExtra = map[string][]string{}
	}
	user.ImpersonateUserExtra[key] = append(user.ImpersonateUserExtra[key], value)
	return nil
}

// loader returns the kubeconfig files that kubectl would read, with the overrides.
func (o *options) loader(overrides *clientcmd.ConfigOverrides) clientcmd.ClientConfig {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = o.kubeconfig
	return clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)
}

// config loads the client configuration in the same way as kubectl. It also returns the namespace of the
// workloads named on the command line.
func (o *options) config() (*rest.Config, string, error) {
	c := o.loader(&o.overrides)
	config, err := c.ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		// kubectl then uses KUBERNETES_MASTER or localhost:8080. As a default from the start, that address
		// would win over a pod's service account as soon as a flag such as --request-timeout is given.
		overrides := o.overrides
		overrides.ClusterDefaults = clientcmd.ClusterDefaults
		c = o.loader(&overrides)
		config, err = c.ClientConfig()
	}
	if err != nil {
		return nil, "", fmt.Errorf("kubeconfig: %w", err)
	}
	// client-go drops these flags when it uses a pod's service account, whose own rights would then apply.
	if user := o.overrides.AuthInfo; config.Impersonate.UserName == "" {
		config.Impersonate = rest.ImpersonationConfig{
			UserName: user.Impersonate, UID: user.ImpersonateUID, Groups: user.ImpersonateGroups, Extra: user.ImpersonateUserExtra,
		}
	}
	// It drops --request-timeout too.
	if o.overrides.Timeout != "" {
		config.Timeout, err = clientcmd.ParseTimeout(o.overrides.Timeout)
		if err != nil {
			return nil, "", fmt.Errorf("--request-timeout: %w", err)
		}
	}
	namespace, _, err := c.Namespace()
	return config, namespace, err
}
