package placement_test

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func readKeyring() ([]byte, error) {
	return []byte("sse-s3 first " + strings.Repeat("A", 43) + "=\n"), nil
}

func filesWith(dir, text string) (paths []string) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // a running member removes files
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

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
		q.configs[i].Keyring = readKeyring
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
	for _, cfg := range q.configs {
		if files := filesWith(cfg.Dir, secret); files != nil {
			t.Errorf("the secret is in %q", files)
		}
	}
	q.start(2)
	eventually(t, "a member that starts alone reports the lost quorum", toldOfQuorum.Load)
}

func TestUnencryptedAlertSecretsAreErased(t *testing.T) {
	integrationtest.Slow(t, "waits for the engine to remove its files")
	t.Parallel()
	const secret = "s3cr3t"
	monitor := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer monitor.Close()
	q := startQuorum(t, 1, newCluster())
	operator, host := q.client(), newHost(1, 1, 1)
	host.live(q)
	wait(t, operator, "the cluster has its feature level", func(m *topology.Map) bool { return m.Supports(topology.Level7) })
	host.stop()
	eventually(t, "the settings are stored", func() bool {
		_, err := operator.SetAlerts(t.Context(), alert.Settings{alert.Ping: monitor.URL + "/" + secret, alert.Delay: "10s"}, false)
		return err == nil
	})
	q.kill(0)
	if files := filesWith(q.configs[0].Dir, secret); len(files) < 3 {
		t.Fatalf("without a keyring, want the secret in the log, the store and the member's copy: %q", files)
	}

	q.configs[0].Keyring = readKeyring
	q.start(0)
	for deadline := time.Now().Add(5 * time.Minute); filesWith(q.configs[0].Dir, secret) != nil; time.Sleep(5 * time.Second) {
		if time.Now().After(deadline) {
			t.Fatalf("the secret stays in %q", filesWith(q.configs[0].Dir, secret))
		}
	}
	eventually(t, "the member still has the settings", func() bool {
		st, err := operator.TestAlert(t.Context(), "")
		return err == nil && st.Destinations[0].Error == ""
	})
}
