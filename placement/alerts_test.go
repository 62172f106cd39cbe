package placement_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/wire"
)

func TestAlertsOfAQuorum(t *testing.T) {
	integrationtest.Slow(t, "waits for the delays of alerts")
	t.Parallel()
	const secret = "s3cr3t"
	var accepts, toldOfQuorum atomic.Bool
	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !accepts.Load() {
			w.WriteHeader(http.StatusForbidden)
		} else if bytes.Contains(body, []byte("NEW QUORUM_LOST")) {
			toldOfQuorum.Store(true)
		}
	}))
	defer chat.Close()
	q := prepareQuorum(t, 3, newCluster())
	issue := certify(t, q)
	for i := range q.configs {
		q.start(i)
	}
	operator := q.secureClient(identify(t, issue(wire.RoleOperator, "ann"), ""))
	gateway := q.secureClient(identify(t, issue(wire.RoleGateway, "g1"), ""))
	shows := func(code string, muted bool) bool {
		st, err := operator.Status(t.Context())
		return err == nil && slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == code && c.Muted == muted })
	}

	eventually(t, "the settings are stored", func() bool {
		st, err := operator.SetAlerts(t.Context(), alert.Settings{alert.Webhook: chat.URL + "/" + secret, alert.Delay: "10s"}, false)
		return err == nil && !strings.Contains(fmt.Sprint(st), secret)
	})
	eventually(t, "the audit log has the command without its secret", func() bool {
		records, _ := gateway.CollectAudit(t.Context(), nil)
		all := string(slices.Concat(records...))
		return strings.Contains(all, `"settings":"delay,webhook"`) && !strings.Contains(all, secret)
	})
	eventually(t, "a failed delivery shows in the status", func() bool {
		_, err := operator.TestAlert(t.Context(), "")
		return err == nil && shows(health.AlertFailed, false)
	})
	eventually(t, "a mute shows in the status", func() bool {
		_, err := operator.MuteAlert(t.Context(), alert.Problem{Code: health.Forming}, 0)
		return err == nil && shows(health.Forming, true)
	})
	accepts.Store(true)
	for _, cfg := range q.configs {
		eventually(t, "each member sends a test", func() bool {
			st, err := operator.TestAlert(t.Context(), cfg.Name)
			return err == nil && st.Member == cfg.Name && st.Destinations[0].Error == ""
		})
	}

	q.kill(0, 1, 2)
	q.start(2)
	eventually(t, "a member that starts alone reports the lost quorum", toldOfQuorum.Load)
}
