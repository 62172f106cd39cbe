// Package webproxy decides which outgoing HTTP requests go through the proxy that HTTP_PROXY,
// HTTPS_PROXY and NO_PROXY select.
//
// The placement members must reach each other directly, but etcd always asks
// http.ProxyFromEnvironment. So a process with a member disables that function, and Ashlar's own
// clients use [For] instead: webhooks, identity providers, Vault and other stores.
package webproxy

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"os"
	"sync"

	"golang.org/x/net/http/httpproxy"
)

var (
	variables  = read(os.Getenv)
	configured = variables.ProxyFunc()
	exempt     sync.Map // the keys are SCHEME://HOST:PORT
)

// read is httpproxy.FromEnvironment for any environment.
func read(getenv func(string) string) *httpproxy.Config {
	return &httpproxy.Config{
		HTTPProxy:  cmp.Or(getenv("http_proxy"), getenv("HTTP_PROXY")),
		HTTPSProxy: cmp.Or(getenv("https_proxy"), getenv("HTTPS_PROXY")),
		NoProxy:    cmp.Or(getenv("no_proxy"), getenv("NO_PROXY")),
		CGI:        getenv("REQUEST_METHOD") != "",
	}
}

// For returns the proxy for a request, or nil. It is the Proxy of an http.Transport.
func For(r *http.Request) (*url.URL, error) { return choose(configured, r) }

// In is like For, but follows another environment than the one that the process started with.
func In(getenv func(string) string) func(*http.Request) (*url.URL, error) {
	proxyOf := read(getenv).ProxyFunc()
	return func(r *http.Request) (*url.URL, error) { return choose(proxyOf, r) }
}

func choose(proxyOf func(*url.URL) (*url.URL, error), r *http.Request) (*url.URL, error) {
	proxy, err := proxyOf(r.URL)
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
func DisableForLibraries() (err error) {
	var errs []error
	for _, name := range []string{"NO_PROXY", "no_proxy"} { // releases of Go differ in which they prefer
		if before, wasSet := os.LookupEnv(name); wasSet {
			defer func() { err = errors.Join(err, os.Setenv(name, before)) }()
		} else {
			defer func() { err = errors.Join(err, os.Unsetenv(name)) }()
		}
		errs = append(errs, os.Setenv(name, "*"))
	}
	_, _ = http.ProxyFromEnvironment(&http.Request{URL: &url.URL{}})
	return errors.Join(errs...)
}
