package placement

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
)

func TestCodesAreToldOnce(t *testing.T) {
	down, note := health.Code{Code: health.HostDown, Subject: "b1"}, health.Code{Code: health.HostOut, Subject: "b1", Note: true}
	grave := note
	grave.Note = false
	r := &raised{told: map[subject]health.Severity{}}
	for i, step := range []struct {
		now  []health.Code
		told string
	}{
		{nil, "[] []"},
		{[]health.Code{down, down}, "[] []"}, // perhaps it is over at once
		{[]health.Code{down}, "[HOST_DOWN] []"},
		{[]health.Code{down, note}, "[] []"},
		{[]health.Code{note}, "[HOST_OUT] []"},
		{[]health.Code{grave}, "[HOST_OUT] [HOST_DOWN]"},
		{[]health.Code{note}, "[] []"},
		{nil, "[] []"},
		{[]health.Code{note}, "[] []"}, // it was missing in one check only
		{nil, "[] []"},
		{[]health.Code{{Code: health.DiskFailed, Subject: "b1/d01"}}, "[] [HOST_OUT]"},
		{[]health.Code{{Code: health.DiskFailed, Subject: "b1/d01"}}, "[] []"},
	} {
		begun, ended := r.look(step.now)
		codes, over := []string{}, []string{}
		for _, c := range begun {
			codes = append(codes, c.Code)
		}
		for _, e := range ended {
			over = append(over, e.code)
		}
		if got := fmt.Sprint(codes, over); got != step.told {
			t.Errorf("look %d: %s, want %s", i, got, step.told)
		}
	}
}

// lines is a log that may be read while it is written.
type lines struct {
	sync.Mutex
	bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.Buffer.Write(p)
}

// TestTheLeaderTellsWhatIsRaised: a cluster that is not formed, of a member that leads.
func TestTheLeaderTellsWhatIsRaised(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	cfg, log := alone(t), &lines{}
	cfg.Log = slog.New(slog.NewTextHandler(log, nil))
	lead(t, cfg)
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		log.Lock()
		text := log.String()
		log.Unlock()
		if strings.Contains(text, "level=WARN msg=\"The cluster is not formed yet") && strings.Contains(text, "code=FORMING next=") {
			return
		}
		if time.Now().After(end) {
			t.Fatal(text)
		}
	}
}

func TestFieldsNameTheKind(t *testing.T) {
	m, _ := sixDisks()
	for name, want := range map[string][]any{
		"":       {"code", "X"},
		"b2/d02": {"code", "X", "disk", "b2/d02", "host", "b2"},
		"b2":     {"code", "X", "host", "b2"},
		"p1,p2":  {"code", "X", "subject", "p1,p2"},
	} {
		if got := fieldsOf(m, subject{"X", name}); !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", name, got, want)
		}
	}
}
