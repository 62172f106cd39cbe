package load

import (
	"strings"
	"testing"
	"time"
)

func TestBadOptionsStartNothing(t *testing.T) {
	for want, o := range map[string]Options{
		"--files": {}, "16 GiB": {Files: 2, FileBytes: 1 << 62}, "--rclone-transfers 0": {Files: 1, Transfers: []int{0}},
		"install rclone": {Files: 1, Rclone: t.TempDir()},
	} {
		if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestPrint(t *testing.T) {
	var out strings.Builder
	err := Print(&out, 1000, []Result{{Program: "a", Took: time.Second}, {"b", 4 * time.Second, time.Second / 2, time.Second / 4}})
	if text := strings.Join(strings.Fields(out.String()), " "); err != nil || !strings.HasSuffix(text, "b 4.0 s 250 500 µs 250 µs 4.0") {
		t.Error(text, err)
	}
}
