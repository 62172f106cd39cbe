//go:build integration && minio

package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"go.yaml.in/yaml/v3"
)

var (
	minioProgram = flag.String("minio", "minio", "the MinIO server")
	mcProgram    = flag.String("mc", "mc", "MinIO's client")
)

const (
	usualCommand = "server /data --console-address :9001"
	mcReady      = "mc ready local"
	curlLive     = "curl -f http://localhost:9000/minio/health/live"
	alias        = `mc alias set s http://127.0.0.1:9000 "$MINIO_ROOT_USER" "$MINIO_ROOT_PASSWORD"` + "\n"
	awaitAlias   = `until mc alias set s http://127.0.0.1:9000 "$MINIO_ROOT_USER" "$MINIO_ROOT_PASSWORD"; do sleep 1; done` + "\n"
	addUser      = "mc admin user add s app-user app-secret\n"
	attach       = "mc admin policy attach s app --user app-user\n"
)

// setups have the settings and the mc calls of docker-compose.minio.yml in public repositories,
// with names of our own. They are the first fourteen in an alphabetical list that run mc in a second
// container, and sorry-cypress. Two use commands that today's mc has renamed, and have the new names here.
var setups = []struct {
	source, command, health, volume string
	env                             []string
	script                          string
	// What an anonymous client and app-user may do in the bucket files: list, get, put.
	anonymous, user string
}{
	{source: "0lut/gitmirrorcache", health: mcReady, script: alias + "mc mb --ignore-existing s/files"},
	{source: "ADI-Foundation-Labs/ADI-CLI", health: mcReady, script: alias + "mc mb s/files --ignore-existing"},
	{source: "AI-NoDev/All-In-AI.Base", health: mcReady, anonymous: "list get",
		script: alias + "mc mb s/files --ignore-existing; mc anonymous set download s/files"},
	{source: "Abhay-Kanwasi/S3-Drive", health: "curl -fsS http://127.0.0.1:9000/minio/health/live",
		script: alias + "for b in files trash trash; do mc mb -p s/$b; done"},
	{source: "AhmedRadwan4/claude-code-proxy", command: "server /data", health: "curl -fs http://localhost:9000/minio/health/live",
		script: alias + "mc mb --ignore-existing s/files"},
	{source: "Allcode-1/LotUs", health: mcReady, anonymous: "put", env: []string{"MINIO_DEFAULT_BUCKET=files", "MINIO_DEFAULT_BUCKET_ANONYMOUS_POLICY=upload"},
		script: alias + "mc mb --ignore-existing --region us-east-1 s/$MINIO_DEFAULT_BUCKET; mc anonymous set $MINIO_DEFAULT_BUCKET_ANONYMOUS_POLICY s/files"},
	{source: "AnT1K-0/ziovpo", user: "list get put",
		script: awaitAlias + "mc mb --ignore-existing s/files; mc anonymous set none s/files\n" + addUser + "mc admin policy attach s readwrite --user app-user"},
	{source: "AriFusman1/NewRecplayer", command: "server", volume: "/bitnami/minio/data", health: mcReady, user: "list get", env: []string{"MINIO_DEFAULT_BUCKETS=player,files"},
		script: alias + "mc mb --ignore-existing s/player s/files; mkdir -p in; echo 1 >in/a; echo 2 >in/b\n" +
			"mc mirror --overwrite in s/files/all; mc cp in/a in/b s/files/night/\n" +
			policy(`"s3:ListBucket", "s3:GetBucketLocation"`, `"s3:GetObject"`) + "mc ls --recursive s/files"},
	{source: "ArtemBotsman/MLopsEyes", script: awaitAlias + "mc mb s/files --ignore-existing; mc ls s"},
	{source: "Ashitha0409/Clone-Gallery", health: curlLive, anonymous: "list get put",
		script: alias + "for b in files thumbnails; do mc mb s/$b --ignore-existing; mc anonymous set public s/$b; done"},
	{source: "B2MAGE/mage-backend", health: curlLive, anonymous: "list get", script: alias + "mc mb --ignore-existing s/files; mc anonymous set download s/files"},
	{source: "BYKHD/ui-syncup", health: mcReady, anonymous: "list get",
		script: alias + "for b in files media; do mc mb --ignore-existing s/$b; mc anonymous set download s/$b; done"},
	{source: "Belloabraham121/promptwear", health: "curl -f http://127.0.0.1:9000/minio/health/live", user: "list get put",
		script: alias + "mc mb --ignore-existing s/files\n" + policy(`"s3:GetBucketLocation", "s3:ListBucket", "s3:CreateBucket"`, `"s3:GetObject", "s3:PutObject", "s3:DeleteObject"`)},
	{source: "BereketAbera/frameflow", health: curlLive, script: alias + "mc mb --ignore-existing s/files; mc anonymous set none s/files\n" +
		"echo '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>' >cors.xml; mc cors set s/files cors.xml"},
	{source: "BetterWorks/sorry-cypress", command: "minio server --console-address :9090 /data", anonymous: "list get put",
		script: awaitAlias + "mc rm -r --dangerous --force s/files || true; mc mb s/files || true; mc anonymous set download s/files; mc anonymous set public s/files"},
}

// policy gives app-user actions on the bucket and on its objects.
func policy(bucket, objects string) string {
	const statement = `{"Effect": "Allow", "Action": [%s], "Resource": ["arn:aws:s3:::%s"]}`
	return fmt.Sprintf(`echo '{"Version": "2012-10-17", "Statement": [`+statement+", "+statement+"]}' >policy.json\n", bucket, "files", objects, "files/*") +
		"mc admin policy create s app policy.json\n" + addUser + attach
}

// beside prepares a program of this machine in the container's network, as another service of a Compose file.
func (c *container) beside(env []string, args ...string) *exec.Cmd {
	dir := c.t.TempDir()
	for name, program := range map[string]string{"mc": *mcProgram, "minio": *minioProgram} {
		path, err := exec.LookPath(program)
		check(c.t, err)
		path, err = filepath.Abs(path)
		check(c.t, err)
		check(c.t, os.Symlink(path, filepath.Join(dir, name)))
	}
	cmd := exec.CommandContext(c.t.Context(), "nsenter", append([]string{"--net=" + c.network()}, args...)...)
	cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH"), "MINIO_UPDATE=off"}, env...)
	return cmd
}

func (c *container) script(env []string, script string) {
	c.t.Helper()
	if out, err := c.beside(env, "timeout", fmt.Sprint(waitMax.Seconds()), "sh", "-exc", script).CombinedOutput(); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
}

// abilities tries the bucket files, which has the object note.
func abilities(t *testing.T, s3 *minio.Client) string {
	var all []string
	if first := <-s3.ListObjects(t.Context(), "files", minio.ListObjectsOptions{Prefix: "note"}); first.Err == nil {
		all = append(all, "list")
	}
	if _, err := s3.StatObject(t.Context(), "files", "note", minio.StatObjectOptions{}); err == nil {
		all = append(all, "get")
	}
	if _, err := s3.PutObject(t.Context(), "files", "tried", strings.NewReader("x"), 1, minio.PutObjectOptions{}); err == nil {
		all = append(all, "put")
	}
	return strings.Join(all, " ")
}

func TestMinIOSetups(t *testing.T) {
	bundle := unpackImages(t).minio
	t.Run("from an existing volume", func(t *testing.T) { fromExistingVolume(t, bundle) })
	t.Run("Redis as at MinIO", func(t *testing.T) { compareRedis(t, bundle) })
	t.Run("sign-on as at MinIO", func(t *testing.T) { compareSignOn(t, bundle) })
	for group, all := range map[string][]project{"project": projects, "later project": laterProjects, "entry point": entryPoints} {
		for _, p := range all {
			t.Run(group+" "+p.source, func(t *testing.T) { p.run(t, bundle) })
		}
	}
	for _, setup := range setups {
		t.Run(setup.source, func(t *testing.T) {
			if setup.command == "" {
				setup.command = usualCommand
			}
			s := asMinIO(t, bundle, setup.command, append(rootKey("minioadmin", "minioadmin"), setup.env...)...)
			if setup.volume != "" {
				s.volumes = map[string]string{setup.volume: t.TempDir()}
			}
			c := s.run(t)
			if setup.health != "" {
				c.passes(strings.Fields(setup.health)...)
			} else {
				c.passes("ashlar", "version") // the script waits for the server
			}
			// Each `docker compose up` runs the script: here with the image's mc, and then with MinIO's.
			inImage := func() { c.job(bundle, s.env, "sh", "-ec", "cd /tmp\n"+setup.script).exits(0, "") }
			for _, up := range []func(){inImage, inImage, func() { c.script(s.env, setup.script) }} {
				up()
				putSmall(t, c.s3("minioadmin", "minioadmin"), "files")
				if anonymous, user := abilities(t, c.s3("", "")), abilities(t, c.s3("app-user", "app-secret")); anonymous != setup.anonymous || user != setup.user {
					t.Errorf("everybody may %q, and the user %q", anonymous, user)
				}
			}
			c.stop()
		})
	}
}

// fromExistingVolume runs the services of compose-from-minio.yaml in one network. MinIO is a
// program of this machine, so the test replaces its mount point.
func fromExistingVolume(t *testing.T, bundle string) {
	text, err := os.ReadFile("compose-from-minio.yaml")
	check(t, err)
	values := map[string]string{"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "a p@ss/word", "$": "$"}
	expanded := os.Expand(string(text), func(name string) string {
		name, _, _ = strings.Cut(name, ":")
		return values[name]
	})
	var file struct {
		Services map[string]struct {
			Entrypoint, Command []string
			Environment         map[string]string
		}
	}
	check(t, yaml.Unmarshal([]byte(strings.NewReplacer("//old:", "//127.0.0.1:", "//new:", "//127.0.0.1:").Replace(expanded)), &file))
	service := func(name string, replace ...string) (args, env []string) {
		s := file.Services[name]
		for _, arg := range append(s.Entrypoint, s.Command...) {
			args = append(args, strings.NewReplacer(replace...).Replace(arg))
		}
		for name, value := range s.Environment {
			env = append(env, name+"="+value)
		}
		return args, env
	}
	args, env := service("new")
	c := asMinIO(t, bundle, strings.Join(args, " "), env...).run(t).healthy()
	volume, work := t.TempDir(), t.TempDir()
	startOld := func() (stop func()) {
		args, env := service("old", "/data", volume)
		old := c.beside(env, args...)
		check(t, old.Start())
		stop = func() {
			_ = old.Process.Signal(os.Interrupt) // it may have ended
			defer time.AfterFunc(waitMax, func() { _ = old.Process.Kill() }).Stop()
			_ = old.Wait()
		}
		t.Cleanup(stop)
		return stop
	}
	runJob := func(name, data string) *container {
		s := asMinIO(t, bundle, "")
		s.command, s.env = service(name)
		s.volume, s.volumes, s.network = data, map[string]string{"/work": work}, c.network()
		return s.run(t)
	}
	runJob("find-drive", volume).exits(1, "does not exist")
	stop := startOld()
	c.script(env, strings.ReplaceAll(awaitAlias, "9000", "9010")+"mc ready s; mc mb s/files; mc version enable s/files; printf 'the text' | mc pipe s/files/note\n"+
		policy(`"s3:ListBucket"`, `"s3:GetObject"`))
	stop()

	runJob("find-drive", volume).exits(0, "format.json")

	naive := asMinIO(t, bundle, usualCommand, env...)
	naive.volume = volume
	before := fingerprint(t, volume)
	naive.run(t).exits(3, `"Copy an existing volume"`)
	if fingerprint(t, volume) != before {
		t.Error("MinIO's volume has changed")
	}

	startOld()
	runJob("export", t.TempDir()).exits(0, "old-iam-info.zip")
	args, env = service("import")
	importer := asMinIO(t, bundle, strings.Join(args, " "), env...)
	importer.volumes, importer.network = map[string]string{"/work": work, "/tmp": t.TempDir()}, c.network()
	importer.run(t).exits(0, "0 failed")
	if got := abilities(t, c.s3("app-user", "app-secret")); got != "list get" {
		t.Errorf("the imported user may %q", got)
	}
}
