package container

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"ashlar/placement/alert"
)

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
