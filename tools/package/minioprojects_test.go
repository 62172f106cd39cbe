//go:build integration && minio

package main

import (
	"cmp"
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"ashlar/tools/dev/devtest"
)

// project is how a public repository uses the images of MinIO and mc, with names of our own.
type project struct {
	source string
	// command follows the image's entry point, and entryPoint is a script that replaces both.
	command, entryPoint string
	env                 []string
	uid, port           int
	// health is repeated in the container until it passes. Without it, the test waits for /minio/health/live.
	health []string
	// exec runs in the server's container, and job in a second one, which stays if the job ends with stay.
	exec, job string
	// The application creates the bucket files itself, or finds it with these properties.
	createsBucket, versioned bool
	anonymous, object        string
}

const (
	projectKey = "admin admin-secret"
	remote     = " s http://minio:9000 " + projectKey
	stay       = "; echo prepared; tail -f /dev/null"
	recreate   = "/usr/bin/mc rm -r --force s/files; /usr/bin/mc mb s/files; "
)

// projects were chosen by their names, before their files were read. The first three are modules of
// Testcontainers, and the next two are jobs of continuous integration.
var projects = []project{
	{source: "testcontainers/testcontainers-java", command: "server --console-address :9001 /data", createsBucket: true},
	{source: "testcontainers/testcontainers-go", command: "server /data", createsBucket: true},
	{source: "testcontainers/testcontainers-node", command: "server --console-address :9001 /data", createsBucket: true},
	{source: "benbjohnson/litestream", health: strings.Fields("mc alias set local http://localhost:9000 " + projectKey), exec: "mc mb local/files"},
	{source: "go-gitea/gitea", command: "server", createsBucket: true},
	{source: "databricks/docker-spark-iceberg", env: []string{"MINIO_DOMAIN=minio"}, health: []string{"ashlar", "version"}, anonymous: "list get put",
		job: "until (/usr/bin/mc config host add" + remote + ") do sleep 1; done; " + recreate + "/usr/bin/mc anonymous set public s/files" + stay},
	{source: "PostHog/posthog", port: 19000, health: imageConfig.Healthcheck.Test[1:],
		entryPoint: `mkdir -p /data/files /data/more && minio server --address ":19000" --console-address ":19001" /data`},
	{source: "comet-ml/opik", entryPoint: "mkdir -p /data && exec minio server --console-address ':9090' /data", anonymous: "list get",
		health: strings.Fields("wget --spider -q http://localhost:9000/minio/health/live"),
		job:    "set -e; /usr/bin/mc alias set" + remote + " --api S3v4; /usr/bin/mc mb --ignore-existing s/files; /usr/bin/mc anonymous set download s/files/"},
	{source: "suitenumerique/docs", command: "minio server --console-address :9001 /data", uid: 1000, health: strings.Fields(mcReady), versioned: true,
		job: "/usr/bin/mc alias set" + remote + " && /usr/bin/mc mb --ignore-existing s/files && /usr/bin/mc version enable s/files && exit 0;"},
	// Only its storage works. Its Prometheus finds no metrics at MinIO's path.
	{source: "HumanSignal/label-studio", command: "server /data --console-address :9009", createsBucket: true,
		env: []string{"MINIO_PROMETHEUS_URL=http://prometheus:9090", "MINIO_PROMETHEUS_AUTH_TYPE=public"}},
	{source: "coze-dev/coze-studio", env: []string{"MINIO_DEFAULT_BUCKETS=files,more"}, object: "docs/copyright",
		entryPoint: "(until (/usr/bin/mc alias set own http://localhost:9000 $MINIO_ROOT_USER $MINIO_ROOT_PASSWORD) do sleep 1; done\n" +
			"/usr/bin/mc mb --ignore-existing own/files; /usr/bin/mc cp --recursive /usr/share/doc/ashlar/ own/files/docs/) &\nexec minio " + usualCommand,
		health: inShell("/usr/bin/mc alias set check http://localhost:9000 " + projectKey + " && /usr/bin/mc ready check")},
	{source: "apache/hudi", env: []string{"MINIO_DOMAIN=minio"}, health: inShell("bash -c ':> /dev/tcp/127.0.0.1/9000' || exit 1"), anonymous: "list get put",
		job: "until (/usr/bin/mc alias set" + remote + " --api S3v4) do sleep 1; done; " + recreate + "/usr/bin/mc policy set public s/files" + stay},
	{source: "formbricks/formbricks", createsBucket: true},
	{source: "apache/iceberg-rust", env: []string{"MINIO_DOMAIN=minio"}, health: strings.Fields(mcReady), anonymous: "list get put",
		job: "/usr/bin/mc alias set" + remote + "; /usr/bin/mc mb --ignore-existing s/files; /usr/bin/mc policy set public s/files" + stay},
	{source: "lakekeeper/lakekeeper", command: "server", health: strings.Fields("mc ls local | grep files"),
		env: []string{"MINIO_API_PORT_NUMBER=9000", "MINIO_CONSOLE_PORT_NUMBER=9001", "MINIO_SCHEME=http", "MINIO_DEFAULT_BUCKETS=files"}},
}

// entryPoints have what further public scripts do.
var entryPoints = []project{
	{source: "a server that starts twice", health: inShell("test -f /dev/shm/prepared && " + mcReady),
		entryPoint: `set -Eeuo pipefail; umask 027; ulimit -n 1024; minio server /data &>/dev/null & pid=$!
			until timeout 5 bash -c 'echo >/dev/tcp/localhost/9000'; do kill -0 $pid; sleep 1; done
			mc ls local | grep -q files || mc mb local/files
			kill -TERM $pid; chmod -R 777 /data; touch /dev/shm/prepared
			trap 'kill $pid; wait $pid' TERM; minio server /data & pid=$!; wait`},
	{source: "an upload right after the wait", entryPoint: "mkdir /data/bucket{1..20} /data/files && minio server /data"},
	{source: "Bitnami's scripts", health: strings.Fields("nc -vz -w 1 localhost 9000"),
		command: "/opt/bitnami/scripts/minio/entrypoint.sh /opt/bitnami/scripts/minio/run.sh", exec: "/opt/bitnami/minio-client/bin/mc mb local/files"},
}

func (p project) run(t *testing.T, bundle string) {
	s := asMinIO(t, bundle, cmp.Or(p.command, usualCommand), append(rootKey("admin", "admin-secret"), p.env...)...)
	if s.uid = p.uid; p.entryPoint != "" {
		s.command = inShell(p.entryPoint)
	}
	check(t, os.Chown(s.volume, p.uid, 0))
	c := s.run(t)
	c.port = p.port
	if p.health != nil {
		c.passes(p.health...)
	} else {
		c.awaitLive()
	}
	if p.exec != "" {
		if out, err := c.exec(strings.Fields(p.exec)...); err != nil {
			t.Fatal(out, err)
		}
	}
	if strings.HasSuffix(p.job, stay) {
		job := c.job(bundle, nil, inShell(p.job)...).healthy()
		devtest.Eventually(t, waitMax, func() error {
			if !strings.Contains(job.log(), "prepared") {
				return errors.New("the job has not finished")
			}
			return nil
		})
	} else if p.job != "" {
		c.job(bundle, nil, inShell(p.job)...).exits(0, "")
	}
	p.useBucket(t, c)
	c.stop()
}

func (p project) useBucket(t *testing.T, c *container) {
	s3 := c.s3("admin", "admin-secret")
	if p.createsBucket {
		check(t, s3.MakeBucket(t.Context(), "files", minio.MakeBucketOptions{}))
	}
	if p.object != "" {
		devtest.Eventually(t, waitMax, func() error {
			_, err := s3.StatObject(t.Context(), "files", p.object, minio.StatObjectOptions{})
			return err
		})
	}
	putSmall(t, s3, "files")
	versioning, err := s3.GetBucketVersioning(t.Context(), "files")
	check(t, err)
	if anonymous := abilities(t, c.s3("", "")); anonymous != p.anonymous || versioning.Enabled() != p.versioned {
		t.Errorf("everybody may %q, and versioning is %q", anonymous, versioning.Status)
	}
}

func (c *container) awaitLive() {
	client := http.Client{Transport: c.passes("ashlar", "version").transport()}
	devtest.Eventually(c.t, waitMax, func() error {
		resp, err := client.Get("http://127.0.0.1:9000/minio/health/live")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	})
}
