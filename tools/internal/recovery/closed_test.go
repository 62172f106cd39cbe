package recovery

import (
	"strings"
	"testing"
)

func TestTheReportPromisesOnlyPiecesThatAreKept(t *testing.T) {
	for frees, want := range map[bool]string{false: "are kept until `ashlar gc release`.", true: "are not kept."} {
		for _, complete := range []bool{false, true} {
			report := &Report{freesUnnamed: frees}
			report.Check.RowsChecked = complete
			var text strings.Builder
			if err := report.Render(&text); err != nil || !strings.Contains(text.String(), want) {
				t.Errorf("want %q in:\n%s%v", want, &text, err)
			}
		}
	}
}
