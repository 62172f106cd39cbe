package console

import (
	"testing"
	"time"
)

func TestEndpoint(t *testing.T) {
	for _, c := range []struct {
		gateway       Gateway
		console, want string
	}{
		{Gateway{Listen: "127.0.0.1:9000"}, "localhost:9002", "http://127.0.0.1:9000"},
		{Gateway{Listen: "[::]:80"}, "gw.test:9002", "http://gw.test"},
		{Gateway{Listen: "0.0.0.0:9000"}, "[::1]:9002", "http://[::1]:9000"},
		{Gateway{Listen: "192.0.2.1:443", Secure: true}, "gw.test", "https://gw.test"},
		{Gateway{Listen: "[::]:9000", URL: "https://S3.test:8443/"}, "gw.test", "https://s3.test:8443"},
	} {
		if scheme, host, err := c.gateway.endpoint(c.console); err != nil || scheme+"://"+host != c.want {
			t.Errorf("%+v: %s://%s, %v", c, scheme, host, err)
		}
	}
}

func TestOneKeyCannotSignOutOthers(t *testing.T) {
	var s sessions
	now := time.Now()
	first := s.begin(session{owner: "ROOT"}, now)
	for range sessionsMax + 1 {
		s.begin(session{owner: "ANN"}, now.Add(time.Second))
	}
	if one, _ := s.use(first, now); one.owner != "ROOT" || len(s.open) != sessionsMax {
		t.Errorf("the first session is of %q, and %d are open", one.owner, len(s.open))
	}
}
