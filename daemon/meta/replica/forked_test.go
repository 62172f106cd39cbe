package replica

import "testing"

func TestEndingAWaitForDisksGivesUpNoRival(t *testing.T) {
	for _, blind := range []bool{false, true} {
		var term Tenure
		term.Overrule(blind)
		during := term.dismissesRivals()
		term.Overruled()
		if after := term.decided.Load(); during == blind || after == blind {
			t.Errorf("blind %t: a rival is dismissed %t before the decision is committed, and %t afterwards", blind, during, after)
		}
	}
}
