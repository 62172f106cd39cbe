package console

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"testing"

	"ashlar/s3gw/peer"
	"ashlar/s3gw/policy"
)

func TestDenialCoversPages(t *testing.T) {
	f := start(t)
	for action, path := range map[string]string{"s3:*": "/buckets", "iam:ListUsers": "/users", "iam:ListAccessKeys": "/users"} {
		denial, err := policy.Parse([]byte(`{"Statement":{"Effect":"Deny","Resource":"*","Action":"`+action+`"}}`), policy.Identity, "")
		if err != nil {
			t.Fatal(err)
		}
		ann := userWith(t, "ann", `"Action":"*"`)
		ann.Policies = append(ann.Policies, denial)
		f.people["ANN"] = ann
		session := f.signIn("ANN")
		if denied, other := f.ask(path, nil, session).StatusCode, f.ask("/events", nil, session).StatusCode; denied != 403 || other != 200 {
			t.Errorf("%s denied: %s is %d, another page %d", action, path, denied, other)
		}
	}
}

// The address in the PROXY protocol counts, not the header that the client wrote itself.
func TestProxyProtocol(t *testing.T) {
	f := start(t)
	f.people["ANN"] = userWith(t, "ann", `"Action":"*","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.1"}}`)
	var err error
	if f.Proxies, err = peer.ParseProxies([]string{"127.0.0.1"}); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- f.Serve(t.Context(), ln, nil) }()
	t.Cleanup(func() { <-served })
	for _, c := range []struct {
		client, forwarded string
		want              int
	}{{"192.0.2.1", "192.0.2.1", http.StatusSeeOther}, {"192.0.2.2", "192.0.2.1", http.StatusForbidden}, {"192.0.2.1", "192.0.2.2", http.StatusForbidden}} {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		form := keyForm("ANN", secret).Encode()
		fmt.Fprintf(conn, "PROXY TCP4 %s 192.0.2.9 1234 443\r\nPOST %s HTTP/1.1\r\nHost: console\r\nX-Forwarded-For: %s\r\n"+
			"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", c.client, signInPath, c.forwarded, len(form), form)
		if a, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || a.StatusCode != c.want {
			t.Errorf("%+v: %v, %v", c, a, err)
		}
	}
}
