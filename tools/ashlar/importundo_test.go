package main

import (
	"strings"
	"testing"

	"ashlar/tools/internal/cli/exit"
)

func TestImportRejectsBadNamesCodesAndUndos(t *testing.T) {
	t.Setenv("ASHLAR_SOURCE_ACCESS_KEY", "key")
	t.Setenv("ASHLAR_SOURCE_SECRET_KEY", "secret")
	source := "http://" + heldPort(t)
	for line, want := range map[string]string{
		"URL --rename photos":                       "want two bucket names",
		"URL --rename photos=A_B":                   "want two bucket names",
		"URL --rename abc=one,abc=two":              "two names",
		"URL --bucket-prefix West_":                 "cannot begin a bucket name",
		"URL --accept-source-change yes":            "is no code",
		"URL --moved-from relative":                 "an absolute path",
		"URL --keep-days 9999":                      "want 0 to",
		"DIR --bucket photos --bucket-prefix west-": "for S3 sources",
		"URL --undo last":                           "needs no source",
		"--undo last --bucket photos":               "leave out --bucket",
		"--undo=":                                   "needs the run",
	} {
		args := strings.Fields(strings.NewReplacer("URL", source, "DIR", t.TempDir()).Replace("import --endpoint URL " + line))
		if out, code := ashlarRun(t, args...); code != int(exit.Usage) || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d, %s", line, code, out)
		}
	}
}
