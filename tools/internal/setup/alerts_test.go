package setup

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ashlar/placement/alert"
)

// checkAlerts turns alerts on and off on an installed server, as setup and as a container do.
func (s *server) checkAlerts(t *testing.T) {
	chat := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer chat.Close()
	settings := alert.Settings{alert.Webhook: chat.URL}
	if res := s.must(t, Options{Alerts: settings}); !strings.Contains(fmt.Sprint(res.Notes), "webhook at 127.0.0.1 has succeeded") {
		t.Errorf("setup with alerts: %q", res.Notes)
	}
	for i, start := range []struct {
		environment alert.Settings
		off         bool
	}{{nil, false}, {settings, false}, {nil, true}} {
		r := &run{Machine: &s.Machine, out: io.Discard}
		if err := r.applyAlerts(t.Context(), start.environment); err != nil {
			t.Fatal(err)
		}
		if err := r.setAlerts(t.Context()); err != nil || r.result.alertsOff != start.off {
			t.Errorf("start %d: off is %t, %v", i, r.result.alertsOff, err)
		}
	}
}

func TestAlertVariables(t *testing.T) {
	c := &Container{Environ: []string{"ASHLAR_ALERT_MAIL_TO=a@example.org", "ASHLAR_ALERT_DELAY=1d"}}
	if _, err := readAlerts(c.getenv); !strings.Contains(fmt.Sprint(err), "needs mail-server") {
		t.Errorf("without a server: %v", err)
	}
	c.Environ = append(c.Environ, "ASHLAR_ALERT_MAIL_SERVER=mail\n")
	got, err := readAlerts(c.getenv)
	if !maps.Equal(got, alert.Settings{alert.MailTo: "a@example.org", alert.MailServer: "mail", alert.Delay: "24h0m0s"}) {
		t.Errorf("%v, %v", got, err)
	}
}
