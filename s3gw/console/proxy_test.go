package console

import (
	"net/http"
	"strings"
	"testing"

	"ashlar/s3gw/peer"
)

func TestBehindProxy(t *testing.T) {
	f := start(t)
	f.BehindProxy = true
	f.Proxies, _ = peer.ParseProxies([]string{"192.0.2.1"})
	for _, c := range []struct{ from, forwarded, want string }{
		{"192.0.2.1:1", "for=198.51.100.1;proto=https", "Set-Cookie: __Host-Http-" + cookieName},
		{"127.0.0.1:1", "", "Set-Cookie: " + cookieName},
		{"192.0.2.1:1", "for=127.0.0.1;proto=http", "X-Forwarded-Proto"},
		{"192.0.2.1:1", "", "X-Forwarded-Proto"},
		{"192.0.2.2:1", "for=127.0.0.1;proto=https", "unencrypted from 192.0.2.2"},
	} {
		a := f.ask(signInPath, keyForm("ROOT", secret), func(r *http.Request) {
			r.RemoteAddr = c.from
			if c.forwarded != "" {
				r.Header.Set("Forwarded", c.forwarded)
			}
		})
		if got := text(t, a); !strings.Contains(got, c.want) || (len(a.Cookies()) > 0) != strings.HasPrefix(c.want, "Set-Cookie") {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
