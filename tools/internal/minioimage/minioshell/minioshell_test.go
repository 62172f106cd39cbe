package minioshell

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/tools/internal/cli/exit"
)

func passes(context.Context) error { return nil }

func hasStore() bool { return true }

func TestChecksOfTheClusterNeedDisksForWrites(t *testing.T) {
	for command, want := range map[string]bool{
		"mc ready local": false, "mc ready --cluster-read local": true, "curl -f http://localhost:9000/minio/health/cluster": false,
		"curl localhost:9000/minio/health/cluster/read": true, "curl localhost:9000/minio/health/live": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			p := Programs{HasStore: hasStore, Health: passes, Writable: func(context.Context) error { return exit.Errorf(exit.Failed, "too few disks") }}
			if err := p.Run(ctx, Call{Args: strings.Fields(command), Environ: []string{"HOME=" + t.TempDir()}, Out: io.Discard, Err: io.Discard}); (err == nil) != want {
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
		{`mkdir mnt && cd mnt && minio server data`, "] in mnt", 0},
		{`mc ready local`, "ready", 0},
		{`curl --upload-file x localhost`, "does not support the option --upload-file", 2},
		{`mc ls minio`, `nothing is listed, because there is no alias "minio"`, 0},
		{`mc ls minio/ || mc ls minio/files`, "<ERROR>", 1},
		{`mc admin trace local`, "ashlar trace", 1},
		{`mkdir -p old/.minio.sys; rm -rf old/.minio.sys || chmod -R 777 old || mv old new`, "holds data of MinIO", 3},
		{`mkdir -m 700 config; touch config/gateway.toml a; chmod -R 777 .; ls -l`, "drwx------|-rwxrwxrwx", 0},
		{`useradd x && minio server /data`, "useradd: this image has no such program", 127},
		{`minio server bad`, "ashlar: rejected", 3},
		{`set +e; false | true; [ "${PIPESTATUS[0]}" = 0 ]; exit 0`, "does not support PIPESTATUS", 1},
		{`eval 'if ((PIPESTATUS[0])); then :; fi'; exit 0`, "does not support PIPESTATUS", 1},
		{`echo ${#SECONDS}`, "no operators for SECONDS", 1},
		{`if`, "", 2},
	} {
		var out strings.Builder
		p := Programs{HasStore: hasStore, Health: passes, Writable: passes, Serve: func(_ context.Context, c Call) error {
			if c.Args[len(c.Args)-1] == "bad" {
				return exit.Errorf(exit.Rejected, "rejected")
			}
			_, err := fmt.Fprintf(&out, "%q %s in %s", c.Args[1:], c.Environ, filepath.Base(c.Dir))
			return err
		}}
		script := strings.ReplaceAll(c.script, "/usr/bin/", os.DevNull+"/") // never a program of this machine
		err := p.Run(t.Context(), Call{Args: []string{"/bin/sh", "-ec", script}, Environ: []string{"B=photos", "MC_CONFIG_DIR=mc", "PATH=/none"}, Dir: t.TempDir(), Out: &out, Err: &out})
		for want := range strings.SplitSeq(c.want, "|") {
			if exit.Code(err) != c.code || !strings.Contains(out.String(), want) {
				t.Errorf("%s: %v, and no %s in %s", c.script, err, want, &out)
			}
		}
	}
}

func TestSecondsCount(t *testing.T) {
	for script, want := range map[string]string{
		`end=$((SECONDS + 30)); while [ $SECONDS -lt $end ]; do sleep 7; done; echo "${SECONDS}s"`:             "35s",
		`sleep 9; SECONDS=0; until ((SECONDS >= 3)); do (sleep 2); done; echo $SECONDS`:                        "4",
		`sleep 9; ((SECONDS = 5)); x=$(sleep 1); let SECONDS++ x=SECONDS; echo $x`:                             "7",
		`sleep 9; let SECONDS=5; sleep 1; SECONDS=$((SECONDS * 2)); sleep 1; echo $SECONDS`:                    "13",
		`f() { local SECONDS=0; sleep 2; echo $SECONDS; }; sleep 9; f`:                                         "2",
		`sleep 9; (SECONDS=0); for ((i = 0; SECONDS < 12; i++)); do sleep 1; done; echo $i`:                    "3",
		`while [[ $SECONDS -lt 5 ]]; do sleep 1; done & wait; sleep 1; bash -c 'echo $SECONDS $1' sh $SECONDS`: "0 6",
		`set -u; sleep 2; false; echo ${SECONDS:-0} $?`:                                                        "2 1",
	} {
		for _, command := range []string{script, `eval "$1"`} {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var out strings.Builder
				err := new(Programs).Run(ctx, Call{Args: []string{"bash", "-c", command, "bash", script}, Environ: []string{"PATH=/none"}, Dir: "/", Out: &out})
				if err != nil || out.String() != want+"\n" {
					t.Errorf("%s as %.9q: %q, %v; want %q", script, command, &out, err, want)
				}
			})
		}
	}
}

func TestServerStopsBeforeTheShellEnds(t *testing.T) {
	for _, script := range []string{"minio server /data", "minio server /data & wait", "minio server /data & sleep infinity", "minio server /data & sleep 1"} {
		synctest.Test(t, func(t *testing.T) {
			stopped := false
			p := Programs{Serve: func(ctx context.Context, _ Call) error {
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

func TestStopping(t *testing.T) {
	for script, want := range map[string]string{
		`minio server & sleep 1; kill $!; echo killed; exec minio server`:                     "start stop killed start stop 0",
		`trap 'echo trap; kill -TERM $!; wait $!; exit 7' TERM; minio server & wait; echo no`: "start trap stop 7",
		`trap 'echo left' EXIT; (trap 'echo no' TERM); minio server`:                          "start stop left 0",
		`trap 'eval "kill \$!"; echo trap' TERM; eval 'minio server &'; wait`:                 "start stop trap 0",
		`trap 'code=$?; echo left; exit $code' EXIT; minio server & wait`:                     "start left stop 0",
		`trap 'exit 1' ERR; trap 'echo left $?; exit 5' EXIT; sleep infinity`:                 "left 143 5",
		`trap 'kill $!; wait $!; exit 4' ERR; minio server & sleep 1; false; echo no`:         "start stop 4",
		`trap 'echo left; wait' EXIT; minio server & sleep 1`:                                 "start left stop 0",
		`set -m; minio server & sleep 1; fg %1`:                                               "start stop 0",
		`minio server & (sleep 1; exit 3) & wait -n`:                                          "start stop 3",
		`(sleep 1; echo prepared) & exec minio server`:                                        "start prepared stop 0",
		`timeout 5 minio server`:                                                              "start stop 124",
		`sleep 1 & kill $!; wait $!`:                                                          "143",
		`until false; do sleep 7; done`:                                                       "143",
	} {
		synctest.Test(t, func(t *testing.T) {
			out, err := os.Create(t.TempDir() + "/out") // jobs write to it concurrently
			if err != nil {
				t.Fatal(err)
			}
			defer out.Close()
			p := Programs{Serve: func(ctx context.Context, _ Call) error {
				fmt.Fprintln(out, "start")
				<-ctx.Done()
				time.Sleep(time.Second)
				fmt.Fprintln(out, "stop")
				return nil
			}}
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(time.Minute, cancel).Stop()
			err = p.Run(ctx, Call{Args: []string{"sh", "-c", script}, Environ: []string{"PATH=/none"}, Dir: "/", Out: out, Err: out})
			text, _ := os.ReadFile(out.Name())
			if got := strings.ReplaceAll(string(text), "\n", " ") + fmt.Sprint(exit.Code(err)); got != want {
				t.Errorf("%s: %q, want %q", script, got, want)
			}
		})
	}
}
