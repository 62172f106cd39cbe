package inspect

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestKeysStayText(t *testing.T) {
	const key = "a\x1b[31m\nsecond\u009b\u202e\U000e0041"
	for _, asJSON := range []bool{false, true} {
		var out strings.Builder
		r := report{Tables: []Table{{Fields: []Field{{Value: key}}}}}
		if err := r.print(&out, asJSON); err != nil || strings.ContainsAny(out.String(), "\x1b\u009b\u202e\U000e0041") || !strings.Contains(out.String(), `\nsecond`) {
			t.Errorf("%q, %v", out.String(), err)
		}
		var back report
		if asJSON && (json.Unmarshal([]byte(out.String()), &back) != nil || back.Tables[0].Fields[0].Value != key) {
			t.Errorf("%s is read as %+v", out.String(), back)
		}
	}
}
