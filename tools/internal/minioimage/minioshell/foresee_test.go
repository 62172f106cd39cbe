package minioshell

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestACommandThatStartsAServerIsFoundBeforeItRuns(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(dir+"/scripts", 0o700); err != nil {
		t.Fatal(err)
	}
	write("entry.sh", `./entry.sh; exec "$@"`)
	if err := errors.Join(os.Symlink(".", dir+"/a"), os.Symlink(".", dir+"/b")); err != nil {
		t.Fatal(err)
	}
	write("links.sh", `. "$(dirname "$0")/a/links.sh"; . "$(dirname "$0")/b/links.sh"`)
	write("scripts/serve.sh", `exec minio server /data`)
	write("scripts/source.sh", `. "$(dirname "$0")/serve.sh"`)
	write("scripts/enter.sh", `cd "$(dirname "$0")" && ./serve.sh`)
	for command, want := range map[string]bool{
		`minio server /data`: true,
		`exec /usr/bin/docker-entrypoint.sh minio --quiet server /data`: true,
		`exec env A=1 nohup timeout 10 "minio" server /data &`:          true,
		`if true; then $BIN/minio $ARGS; fi`:                            true,
		`start() { $MINIO server /data; }`:                              true,
		`exec ashlar container`:                                         true,
		`eval minio server /data`:                                       true,
		`sh entry.sh minio server /data`:                                true,
		`./entry.sh minio server /data`:                                 true,
		`sh -c "$CODE" name minio server /data`:                         true,
		`sh entry.sh other:80 -- scripts/serve.sh`:                      true,
		`sh entry.sh sh -c "minio server /data"`:                        true,
		`set -- minio server /data; exec "$@"`:                          true,
		`retry 3 minio server --address :9000`:                          true,
		`timeout $T minio server $DIR`:                                  true,
		`cd scripts; sh serve.sh`:                                       true,
		`(cd /; ls); scripts/serve.sh`:                                  true,
		`scripts/source.sh`:                                             true,
		`scripts/enter.sh`:                                              true,

		`mc alias set minio http://server:9000 "$KEY" "$SECRET"`: false,
		`exec timeout 30 mc ready minio`:                         false,
		`$MC alias set server http://minio:9000`:                 false,
		`echo waiting for the minio server # minio server`:       false,
		`echo the minio server is ready`:                         false,
		`./entry.sh minio:9000 -- mc ls minio`:                   false,
		`echo waiting for minio server ...`:                      false,
		`./links.sh`:                                             false,
		`minio --version`:                                        false,
		`ashlar container health`:                                false,
		`./entry.sh minio $PORT`:                                 false,
		`cat <(echo minio server); ""; exec; . absent.sh; sh`:    false,
	} {
		script := "mc alias set other http://other:9000 key secret\n" + command
		write("start.sh", script)
		for _, args := range [][]string{
			{"sh", "-ec", script}, {"/bin/bash", "start.sh"}, {"env", dir + "/start.sh"},
			{"sh", "-c", "sleep 9; start.sh"}, {"sh", "-c", ". ./start.sh"}, {"sh", "-c", "bash -c '" + script + "'"},
		} {
			if got := MayServe(Call{Args: args, Dir: dir, Environ: []string{"PATH=" + dir}}); got != want {
				t.Errorf("%s through %q: %t, want %t", command, args, got, want)
			}
		}
	}
}
