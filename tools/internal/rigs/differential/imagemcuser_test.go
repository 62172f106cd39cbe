//go:build integration

package differential

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/miniomc"
	"ashlar/tools/internal/minioimage/unixtools"
)

// mcUser has a home directory, and the alias env for a site.
type mcUser struct {
	*site
	dir string
}

type mcCall = unixtools.Call

type mcResult struct {
	code        int
	out, errors string
}

func (r mcResult) String() string { return fmt.Sprintf("exit code %d, %q %q", r.code, r.out, r.errors) }

func newMCUser(s *site) *mcUser { return &mcUser{s, s.t.TempDir()} }

func (u *mcUser) write(files map[string]string) {
	for name, text := range files {
		path := filepath.Join(u.dir, name)
		must(u.t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(u.t, os.WriteFile(path, []byte(text), 0o600))
	}
}

// runWith fills in URL, ROOT and SECRET. The command may end with " <FILE".
func (u *mcUser) runWith(command string, mc func(mcCall) int) mcResult {
	command, input, _ := strings.Cut(strings.NewReplacer("URL", u.url, "ROOT", u.root, "SECRET", secretOf(u.root)).Replace(command), " <")
	text, _ := os.ReadFile(filepath.Join(u.dir, input)) // mostly there is none
	var out, errors strings.Builder
	environ := []string{"HOME=" + u.dir, "MC_HOST_env=" + strings.Replace(u.url, "//", "//"+u.root+":"+secretOf(u.root)+"@", 1)}
	code := mc(mcCall{Args: strings.Fields("mc " + command), Environ: environ, Dir: u.dir, In: strings.NewReader(string(text)), Out: &out, Err: &errors})
	return mcResult{code, strings.ReplaceAll(out.String(), u.url, "URL"), errors.String()}
}

// run runs the image's mc.
func (u *mcUser) run(command string) mcResult {
	return u.runWith(command, func(c mcCall) int {
		return exit.Code(miniomc.Run(u.t.Context(), c, "1", func(context.Context, string, string) (bool, error) { return false, nil }))
	})
}

func TestMistakesWithMCLoseNothing(t *testing.T) {
	t.Parallel()
	u := newMCUser(gateway(t, sourceRoot, "minio"))
	u.write(map[string]string{
		"in/a": "a", "in/sub/b": "b", "typo.json": `{"Rules":[{"ID":"x","Status":"Enabled","Filter":{"Prefx":"tmp/"},"Expiration":{"Days":1}}]}`,
		"except.json": `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","NotResource":"arn:aws:s3:::one/in/*"}]}`,
	})
	succeed := func(commands ...string) (out string) {
		t.Helper()
		for _, command := range commands {
			result := u.run(command)
			out = result.out
			if result.code != 0 {
				t.Fatalf("%s: %v", command, result)
			}
		}
		return out
	}
	succeed("config host add m URL ROOT SECRET", "mb m/one", "cp -r in m/one", "anonymous set-json except.json m/one")
	for i := range 1001 { // more than a page of a listing
		u.do("PUT", fmt.Sprint("one/i/", i), "")
	}
	succeed("rm -r --force m/one/i/", "rm -r --force --older-than 1d m/one")
	for command, want := range map[string]string{
		"mb typo/one": "mc alias set", "cp in/a typo/one": "mc alias set", "rm -r --force in": "mc alias set",
		"rm -r m/one": "--force", "rm -r --force m/": "--dangerous", "rm -r --force m/one//": "empty part", "rm -r --force --dry-run m/one": "--dry-run",
		"rm -r --force=false m/one": "--force", "rm -r --force --older-than= m/one": "--older-than", "rb m/one": "BucketNotEmpty", "rb --force m/one/in": "not a bucket",
		"mv m/one/in/a env/one/in/": "same objects", "mv -r m/one/in/ m/one/in/sub": "same objects", "mv m/one/in/a m/missing/a": "NoSuchBucket",
		"mv m/one/in/a typo/one/a": "mc alias set", "mv -r m/one typo/one": "mc alias set", "mv -r m/one typo": "mc alias set",
		"mirror --remove missing m/one": "no such folder", "mirror --remove m/missing in": "NoSuchBucket", "mirror --remove m/one/in m/one": "delete the source",
		"mirror --remove m m/one": "delete the source", "mirror --remove in m/one//": "empty part", "mv -r m/one// out": "empty part", "rb --force m/one//": "empty part",
		"anonymous set public m/one//": "empty part", "ilm add --expire-days 1 m/one//": "empty part",
		"ilm import m/one <typo.json": "Prefx", "anonymous set download m/one": "set-json", "admin trace m": "ashlar trace", "mb": "Usage: mc mb",
		"event add m/one arn:minio:sqs::PRIMARY:mysql": "only to webhooks",
	} {
		if result := u.run(command); result.code != 1 || !strings.Contains(result.errors, want) {
			t.Errorf("%s: %v; want %q", command, result, want)
		}
	}
	u.write(map[string]string{"imported.json": `{"Version":"MinIO","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::two/*"}]}`})
	succeed("mb --with-versioning m/two", "anonymous set-json imported.json m/two", "anonymous set download m/two", "cp -a in/a m/two", "cp in/a m/two", "rb --force m/two")
	if left := succeed("find m") + succeed("cat m/one/in/a in/sub/b"); left != "m/one/in/a\nm/one/in/sub/b\nab" {
		t.Errorf("left: %q", left)
	}
}
