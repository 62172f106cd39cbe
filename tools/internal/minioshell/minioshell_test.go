package minioshell

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/tools/internal/exit"
)

func passes(context.Context) error { return nil }

func TestChecksOfTheClusterNeedDisksForWrites(t *testing.T) {
	for command, want := range map[string]bool{
		"mc ready local": false, "mc ready --cluster-read local": true, "curl -f http://localhost:9000/minio/health/cluster": false,
		"curl localhost:9000/minio/health/cluster/read": true, "curl localhost:9000/minio/health/live": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			p := Programs{Health: passes, Writable: func(context.Context) error { return exit.Errorf(exit.Failed, "too few disks") }}
			if err := p.Run(ctx, Call{Args: strings.Fields(command), Out: new(strings.Builder)}); (err == nil) != want {
				t.Errorf("%s: %v", command, err)
			}
		})
	}
}

func TestScripts(t *testing.T) {
	for _, c := range []struct {
		script, want string
		code         int
	}{
		{`mkdir -p a/$B && echo */* && exec /usr/bin/docker-entrypoint.sh minio server --address ":1" /data`, `a/photos|["minio" "server" "--address" ":1" "/data"]`, 0},
		{`for b in one two{1..2}; do mkdir -p "$b"; done; echo *`, "one two1 two2", 0},
		{`export B=other; A=1 minio server /data{1...4}`, `/data{1...4}|B=other|A=1`, 0},
		{`mkdir -p old/.minio.sys; mkdir -p old/bucket new; echo old/* n*`, "old/* n*", 0},
		{`curl -f http://localhost:9000/minio/health/live || exit 1`, "", 0},
		{`mc ready local`, "ready", 0},
		{`curl https://example.test/file`, "ashlar container health", 2},
		{`mc mb local/x`, "minio/mc", 2},
		{`chown 1 x && minio server /data`, "chown: this image has no such program", 127},
		{`minio server bad`, "ashlar: rejected", 3},
		{`if`, "", 2},
	} {
		var out strings.Builder
		p := Programs{Health: passes, Writable: passes, Serve: func(_ context.Context, args, environ []string) error {
			if args[len(args)-1] == "bad" {
				return exit.Errorf(exit.Rejected, "rejected")
			}
			_, err := fmt.Fprintf(&out, "%q %s", args, environ)
			return err
		}}
		script := strings.ReplaceAll(c.script, "/usr/bin/", os.DevNull+"/") // never a program of this machine
		err := p.Run(t.Context(), Call{Args: []string{"/bin/sh", "-ec", script}, Environ: []string{"B=photos", "PATH=/none"}, Dir: t.TempDir(), Out: &out, Err: &out})
		for want := range strings.SplitSeq(c.want, "|") {
			if exit.Code(err) != c.code || !strings.Contains(out.String(), want) {
				t.Errorf("%s: %v, and no %s in %s", c.script, err, want, &out)
			}
		}
	}
}

func TestServerStopsBeforeTheShellEnds(t *testing.T) {
	for _, script := range []string{"minio server /data", "minio server /data & wait", "minio server /data & sleep infinity", "minio server /data & sleep 1"} {
		synctest.Test(t, func(t *testing.T) {
			stopped := false
			p := Programs{Serve: func(ctx context.Context, _, _ []string) error {
				<-ctx.Done()
				time.Sleep(time.Second)
				stopped = true
				return nil
			}}
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(time.Minute, cancel).Stop()
			err := p.Run(ctx, Call{Args: []string{"sh", "-c", script}, Environ: []string{"PATH=/none"}, Dir: "/"})
			if err != nil || !stopped {
				t.Errorf("%s: %v, stopped: %v", script, err, stopped)
			}
		})
	}
}
