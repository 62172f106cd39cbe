//go:build integration && minio

package differential

import (
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/notify/courier"
)

//go:embed testdata/imagemc.txt
var imageMCScript string

// TestImageMC runs a script with MinIO's mc at MinIO, and with the image's mc at another MinIO and
// at a gateway. After each command it compares exit codes, output, objects and local files.
func TestImageMC(t *testing.T) {
	reference, others := imageMCSides(t)
	commands := 0
	for line := range strings.Lines(imageMCScript) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		commands++
		mode, command, _ := strings.Cut(line, " ")
		command, older, _ := strings.Cut(command, " == ")
		want := reference.runReal(command)
		effects := reference.effects()
		if older != "" {
			command = older
		}
		for name, side := range others {
			run := side.run
			if mode == "real" {
				run = side.runReal
			}
			if got := run(command); got.code != want.code || got.code == 0 && !sameOutput(mode, want.out, got.out) {
				t.Errorf("%s, at %s:\nwant %.700v\ngot  %.700v", line, name, want, got)
			}
			if got := side.effects(); !slices.Equal(got, effects) {
				t.Errorf("%s, at %s: the effects differ:\nwant %q\ngot  %q", line, name, effects, got)
			}
		}
	}
	t.Logf("%d commands", commands)
}

func imageMCSides(t *testing.T) (reference *mcUser, others map[string]*mcUser) {
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(hook.Close)
	atMinIO := func() *site {
		s, _ := startMinIO(t, scannerOff, "MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY="+hook.URL)
		return s
	}
	withFiles := func(s *site) *mcUser {
		u := newMCUser(s)
		u.write(mcFiles)
		u.write(map[string]string{
			"a.txt": "first\n", "seed/b.json": "{}", "seed/sub/c d+é%.png": strings.Repeat("c", 1500), "seed/.hidden": "", "next/b.json": "{ }", "next/new": "n",
			"large": strings.Repeat("0123456789abcdefg", ashlar.MiB), "keys": "piped\n12345678\n",
			"open.json":  `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::one/*"}]}`,
			"rules.json": `{"Rules":[{"ID":"old","Status":"Enabled","Filter":{"Prefix":"tmp/"},"Expiration":{"Days":3}},{"ID":"all","Status":"Enabled","Expiration":{"Days":9}}]}`,
		})
		return u
	}
	return withFiles(atMinIO()), map[string]*mcUser{"MinIO": withFiles(atMinIO()), "Ashlar": withFiles(gateway(t, sourceRoot, "minio", func(o *s3gw.Options) {
		o.Operator, o.Targets = iam.RootCanonical(), []courier.Config{{Name: "primary", Kind: "webhook"}}
	}))}
}

func (u *mcUser) runReal(command string) mcResult {
	return u.runWith(command, func(c mcCall) int {
		mc := exec.Command(*mcProgram, c.Args[1:]...)
		mc.Dir, mc.Env, mc.Stdin, mc.Stdout, mc.Stderr = c.Dir, append(c.Environ, "PATH="+os.Getenv("PATH")), c.In, c.Out, c.Err
		err := mc.Run()
		if mc.ProcessState == nil {
			u.t.Fatal(err)
		}
		return mc.ProcessState.ExitCode()
	})
}

// effects lists the buckets, the objects and the files in the directory out, without asking either mc.
func (u *mcUser) effects() (all []string) {
	for _, bucket := range u.buckets() {
		all = append(all, bucket)
		for _, key := range values(u.do("GET", bucket+"|versions", "").body, "Key") {
			state := "deleted"
			if r := u.try("GET", bucket+"/"+key, ""); r.status == http.StatusOK {
				state = fmt.Sprintf("%.3x", sha256.Sum256([]byte(r.body)))
				for _, name := range []string{"Content-Type", "Cache-Control", "X-Amz-Meta-Owner", "X-Amz-Tagging-Count"} {
					state += " " + r.header.Get(name)
				}
			}
			all = append(all, bucket+"/"+key+" "+state)
		}
	}
	files := os.DirFS(u.dir)
	_ = fs.WalkDir(files, "out", func(name string, _ fs.DirEntry, _ error) error { // it may not exist
		if content, err := fs.ReadFile(files, name); err == nil {
			all = append(all, fmt.Sprintf("%s %.3x", name, sha256.Sum256(content)))
		}
		return nil
	})
	slices.Sort(all)
	return all
}

var printedTime = regexp.MustCompile(`\d{4}-\d\d-\d\d[ T][\d:.]+`)

func sameOutput(mode, want, got string) bool {
	lines := func(text string) []string {
		return slices.Sorted(strings.Lines(printedTime.ReplaceAllString(text, "TIME")))
	}
	switch mode {
	case "text":
		return slices.Equal(lines(want), lines(got))
	case "json", "real":
		var wanted, printed any
		return json.Unmarshal([]byte(readByScripts(strings.Join(lines(want), ""))), &wanted) == nil &&
			json.Unmarshal([]byte(readByScripts(strings.Join(lines(got), ""))), &printed) == nil &&
			hasFields(wanted, printed) && (mode == "json" || hasFields(printed, wanted))
	}
	return mode == "code"
}

// hasFields reports whether a JSON value equals part, except for further fields.
func hasFields(value, part any) bool {
	switch part := part.(type) {
	case map[string]any:
		object, ok := value.(map[string]any)
		for name := range part {
			ok = ok && hasFields(object[name], part[name])
		}
		return ok
	case []any:
		list, _ := value.([]any)
		return slices.EqualFunc(list, part, hasFields)
	}
	return value == part
}
