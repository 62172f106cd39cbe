// Package webproxy decides which outgoing HTTP requests go through the proxy that HTTP_PROXY,
// HTTPS_PROXY and NO_PROXY select.
//
// The placement members must reach each other directly, but etcd always asks
// http.ProxyFromEnvironment. So a process with a member disables that function, and Ashlar's own
// clients use [For] instead: webhooks, identity providers, Vault and other stores.
package webproxy

import (
	"net/http"
	"net/url"
	"os"
	"sync"

	"golang.org/x/net/http/httpproxy"
)

var (
	variables  = httpproxy.FromEnvironment()
	configured = variables.ProxyFunc()
	exempt     sync.Map // the keys are SCHEME://HOST:PORT
)

// For returns the proxy for a request, or nil. It is the Proxy of an http.Transport.
func For(r *http.Request) (*url.URL, error) {
	proxy, err := configured(r.URL)
	if proxy == nil {
		return nil, err
	}
	if _, direct := exempt.Load(r.URL.Scheme + "://" + r.URL.Host); direct {
		return nil, nil
	}
	return proxy, nil
}

// IsSet reports whether the variables name a proxy.
func IsSet() bool { return variables.HTTPProxy != "" || variables.HTTPSProxy != "" }

// Exempt makes For choose no proxy for SCHEME://HOST:PORT, which is a listener of this process.
func Exempt(endpoint string) { exempt.Store(endpoint, true) }

// DisableForLibraries makes http.ProxyFromEnvironment choose no proxy, and must precede its first
// use. That function reads the variables only once, so they are restored for child processes.
func DisableForLibraries() error {
	const name = "NO_PROXY"
	before, wasSet := os.LookupEnv(name)
	if err := os.Setenv(name, "*"); err != nil {
		return err
	}
	_, _ = http.ProxyFromEnvironment(&http.Request{URL: &url.URL{}})
	if wasSet {
		return os.Setenv(name, before)
	}
	return os.Unsetenv(name)
}
