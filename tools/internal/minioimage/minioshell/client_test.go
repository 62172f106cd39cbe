package minioshell

import (
	"os"
	"strings"
	"testing"
)

// scriptsIn writes executable files, and returns their directory.
func scriptsIn(t *testing.T, texts map[string]string) string {
	dir := t.TempDir()
	for name, text := range texts {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestAScriptThatSkipsItsServerIsNoClient(t *testing.T) {
	dir := scriptsIn(t, map[string]string{"serve": "minio server /data", "cat": "minio server /data"})
	servers := []string{
		`minio server /data`, `exec /usr/bin/minio server /data`, `"minio" server`, `mini\o server`, `docker-entrypoint.sh server`,
		`ashlar container`, `DIR/serve`, `DIR/cat`, `./cat`, `serve`, `. DIR/serve`, `source DIR/serve`, `sh DIR/serve`, `bash -c "$RUN"`,
		`eval "$RUN"`, `trap "$RUN" EXIT`, `$RUN`, `exec $RUN`, `exec -a mc minio`, `exec exec minio`, `"$@"`, `env $RUN`, `nohup $RUN`,
		`timeout 9 $RUN`, `echo server | xargs minio`, `command $RUN`, `builtin eval $RUN`, `alias ls="$RUN"`, `time $RUN`,
		`f() { $RUN; }; f`, `x=$($RUN)`, `export x=$($RUN)`, `cat <($RUN)`, `echo ${x:-$($RUN)}`, "cat <<E\n$($RUN)\nE\n:",
		`false && minio() { :; }; minio server`, `false && eval() { :; }; eval $RUN`, `false && ./serve() { :; }; ./serve`,
		`PATH=DIR cat`, `export "PATH=DIR"; cat`, `read PATH <file; cat`,
	}
	skips := []string{
		`cd /absent && { SERVER; }`, `if false; then SERVER; fi`, `{ SERVER; } >/absent/log`, `{ SERVER; } >/absent/log & wait`,
		`unused() { SERVER; }`, `for x in $NONE; do SERVER; done`, `case $ROLE in server) SERVER;; esac`, `(exit 1; SERVER)`,
	}
	for _, skip := range skips {
		for _, stay := range []string{`sleep infinity`, `exec tail -f /dev/null`, `stay() { sleep infinity; }; stay`, `sh -c 'sleep infinity'`} {
			for _, server := range append(servers, "mc mb s/files") {
				script := strings.ReplaceAll(strings.ReplaceAll(skip, "SERVER", server), "DIR", dir) + "; " + stay
				want := strings.HasPrefix(server, "mc ") && !strings.HasPrefix(stay, "sh ")
				idle, stayed := runsIdle(t, Call{Args: []string{"sh", "-c", script}, Environ: []string{"RUN=minio server /data"}})
				if idle != want || !stayed {
					t.Errorf("%s: idle: %t, stayed: %t", script, idle, stayed)
				}
			}
		}
	}
}

func TestWhichCommandsAreClients(t *testing.T) {
	const client = `set -eu; log() { echo "minio server: $*"; }; export A=$(date); until (mc --version) do sleep 1; done
		for b in a b; do [ -n $b ] && log $b | grep -c a || true; done; which mc || :; cd /; false & wait; sleep infinity`
	dir := scriptsIn(t, map[string]string{"client": client, "curl": "minio server", "serve": "minio server"})
	mounted, otherShell := "PATH="+dir, "PATH="+scriptsIn(t, map[string]string{"bash": ""})
	for _, c := range []struct {
		want     bool
		variable string
		args     []string
	}{
		{true, "", []string{"sh", "-c", client}},
		{true, "", []string{"sh", dir + "/client"}},
		{true, "", []string{"env", "bash", dir + "/client"}},
		{true, mounted, []string{"sh", "-c", client}},
		{true, "", []string{"sh", "-c", "false && /opt/bitnami/minio-client/bin/mc ls; sleep infinity"}},
		{false, "", []string{"sh", "-c", "false && /opt/bitnami/minio/bin/minio server; sleep infinity"}},
		{false, otherShell, []string{"sh", "-c", client}},
		{false, mounted, []string{"sh", "-c", "false && curl; sleep infinity"}},
		{false, mounted, []string{"sh", "-c", "false && serve() { :; } && serve; sleep infinity"}},
		{false, "A=PATH", []string{"sh", "-c", "export $A=" + dir + "; false && curl; sleep infinity"}},
		{false, "", []string{"sh"}},
		{false, "", []string{"sleep", "infinity"}},
		{false, "", []string{"timeout", "1h", "sh", "-c", client}},
		{false, "", []string{"env", "eval", "false && minio server; sh -c 'sleep infinity'"}},
	} {
		idle, stayed := runsIdle(t, Call{Args: c.args, Environ: strings.Fields(c.variable), In: strings.NewReader(client)})
		if idle != c.want || !stayed {
			t.Errorf("%s %q: idle: %t, stayed: %t", c.variable, c.args, idle, stayed)
		}
	}
}
