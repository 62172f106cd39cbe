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

func TestAnAlertFailureMayHaveItsOwnRemedy(t *testing.T) {
	m, f := healthy(t)
	for next, want := range map[string]string{"": "ashlar alert test", "ashlar keyring recover": "ashlar keyring recover"} {
		f.Alerts.Failures = []AlertFailure{{Destination: "delivery of alerts", Member: "p1", Why: "no key", Next: next}}
		if got := Judge(m, f).Next(); !strings.HasSuffix(got, want) {
			t.Errorf("got the remedy %q, want %q", got, want)
		}
	}
}
