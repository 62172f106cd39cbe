package webproxy

import (
	"net/http"
	"net/url"
	"os"
	"testing"
)

func TestLibrariesUseNoProxyAndTheVariablesStay(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://proxy.invalid")
	t.Setenv("no_proxy", "other.invalid")
	t.Setenv("NO_PROXY", "")
	os.Unsetenv("NO_PROXY")
	if err := DisableForLibraries(); err != nil {
		t.Fatal(err)
	}
	if proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "http", Host: "member.invalid"}}); proxy != nil || err != nil {
		t.Errorf("the proxy is %v: %v", proxy, err)
	}
	if _, set := os.LookupEnv("NO_PROXY"); set || os.Getenv("no_proxy") != "other.invalid" {
		t.Error("the variables have changed")
	}
}
