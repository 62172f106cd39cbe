package minioshell

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleOnlyWhenNothingElseCanRun(t *testing.T) {
	forms := map[string]bool{
		`IDLE`: true, `exec IDLE`: true, `f() { IDLE; }; f; minio server`: true, `(IDLE)`: true, `sh -c 'env A=1 nohup IDLE'`: true,
		`exec 2>&1; IDLE >/dev/null`: true, `echo a | cat; IDLE`: true, `sleep 9 & IDLE`: true, `sleep 999 & kill $!; IDLE`: true,
		`sh -c 'sleep 999 &'; IDLE`: true, `trap 'exit 0' TERM; IDLE`: true,

		`sleep 999; IDLE`: false, `while true; do sleep 7; done; IDLE`: false, `timeout 999 IDLE`: false, `timeout 999 sh -c 'IDLE'`: false,
		`IDLE & sleep 999`: false, `sleep 999 & IDLE`: false, `(sleep 999 &); IDLE`: false, `{ sleep 999 & } & IDLE`: false,
		`sleep 999 & sh -c 'IDLE'`: false, `sh -c 'IDLE' & sleep 999`: false,
		`IDLE | sleep 999`: false, `sleep 999 | IDLE`: false, `sleep 999 | IDLE </dev/null >/dev/null |& sleep 999`: false,
		`f() { sh -c 'IDLE'; }; ! f | sleep 999`: false, `if sleep 999 | { IDLE; }; then :; fi`: false,
		`shopt -s lastpipe; sleep 999 | IDLE`: false, `x=$(IDLE) | sleep 999`: false,
		`echo $(IDLE) | sleep 999`: false, `sleep 999 | cat <<<$(IDLE)`: false, `sleep 999 | export x=$(IDLE)`: false,
		`exec 2>&-; sleep 999 | IDLE`: false,
	}
	scripts := map[string]bool{"tail -f": false, "tail /dev/null": false, "tail -n x -f /dev/null": false}
	for form, want := range forms {
		for _, endless := range []string{"sleep infinity", "tail -f /dev/null"} {
			scripts[strings.ReplaceAll(form, "IDLE", endless)] = want
		}
	}
	for script, want := range scripts {
		for _, command := range []string{script, `eval "$1"`} {
			synctest.Test(t, func(t *testing.T) {
				var idle, seen atomic.Bool
				p := Programs{MarkIdle: func() func() {
					idle.Store(true)
					seen.Store(true)
					return func() { idle.Store(false) }
				}}
				ctx, cancel := context.WithCancel(t.Context())
				defer time.AfterFunc(time.Minute, cancel).Stop()
				call := Call{Args: []string{"bash", "-c", command, "bash", script}, Environ: []string{"PATH=/none"}, Dir: "/", Out: io.Discard, Err: io.Discard}
				err := p.Run(ctx, call)
				if seen.Load() != want || idle.Load() {
					t.Errorf("%s as %.9q: %v, was idle: %v, is idle: %v", script, command, err, seen.Load(), idle.Load())
				}
				if ctx.Err() == nil && strings.Contains(script, "999") {
					t.Errorf("%s as %.9q has ended: %v", script, command, err)
				}
			})
		}
	}
}

func TestAServerIsNotedEvenIfItDoesNotStart(t *testing.T) {
	for script, want := range map[string]bool{
		`cd /absent && minio server /data`: true, `exec /usr/bin/minio server /data >/absent/log`: true,
		`if false; then nohup minio server /data; fi`: true, `./serve.sh >/absent/log & wait`: true,
		`echo waiting for the minio server; printf 'minio server'`: false, `true & wait`: false, `sleep 9 & kill $!; wait`: false,
		`false && minio --certs-dir /c server /data`: true, `false && A=1 "$BIN"/minio server`: true, `false && "minio" server`: true,
		`false && /usr/bin/docker-entrypoint.sh server /data`: true, "false && env A=1 minio \\\n server /data": true,
		`false && retry 3 minio server /data`: true, `false && timeout 9 sh -c 'echo waiting for minio server to start'`: false,
		`false && exec sh -c 'minio server "/data"'`: true, `false && nohup bash -c "cd /; minio server /data"`: true,
		`false && "$BIN/"minio server`: true, `false && grep -c 'minio server' log`: false,
		`false; : minio ready`: false, `false && /bin/echo waiting for minio server`: false, `false && mc ls minio server`: false,
	} {
		var noted atomic.Bool
		p := Programs{NoteServer: func() { noted.Store(true) }, HasStore: func() bool { return false }}
		err := p.Run(t.Context(), Call{Args: []string{"sh", "-c", script}, Environ: []string{"PATH=/none"}, Dir: "/", Out: io.Discard, Err: io.Discard})
		if noted.Load() != want {
			t.Errorf("%s: %v, noted: %t", script, err, noted.Load())
		}
	}
}
