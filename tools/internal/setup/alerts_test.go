package setup

import (
	"fmt"
	"io"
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
		r := &Installer{Machine: &s.Machine, Out: io.Discard}
		if err := r.ApplyAlerts(t.Context(), start.environment); err != nil {
			t.Fatal(err)
		}
		if err := r.setAlerts(t.Context()); err != nil || r.result.alertsOff != start.off {
			t.Errorf("start %d: off is %t, %v", i, r.result.alertsOff, err)
		}
	}
}
