package health

import (
	"strings"
	"testing"
)

func TestMutedCodeStaysVisibleAndNeedsNobody(t *testing.T) {
	m, f := healthy(t)
	f.Alerts.Failures = []AlertFailure{{Destination: "ping of monitor", Member: "p1", Why: "no route"}}
	for subject, muted := range map[string]bool{"ping of monitor": true, "webhook at chat": false} {
		f.Alerts.Muted = map[string][]string{AlertFailed: {subject}}
		st := Judge(m, f)
		var text strings.Builder
		if err := st.Render(&text); err != nil {
			t.Fatal(err)
		}
		if st.NeedsOperator() == muted || (st.Next() == "") != muted || strings.Contains(text.String(), "! ALERT_FAILED (muted)") != muted {
			t.Errorf("with %s muted:\n%s", subject, &text)
		}
	}
}
