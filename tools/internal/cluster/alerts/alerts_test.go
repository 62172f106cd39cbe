package alerts

import (
	"strings"
	"testing"

	"ashlar/placement/alert"
)

func TestAFailureWithoutADestinationIsPrinted(t *testing.T) {
	var text strings.Builder
	err := Print(&text, alert.Status{Failures: []alert.Failure{{Subject: "delivery of alerts", Error: "no key", Next: "ashlar remedy"}}})
	if err != nil || !strings.Contains(text.String(), "delivery of alerts: no key") || !strings.Contains(text.String(), "ashlar remedy") {
		t.Errorf("%v:\n%s", err, &text)
	}
}
