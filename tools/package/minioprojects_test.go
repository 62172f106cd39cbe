//go:build integration && minio

package main

import (
	"cmp"
	"crypto/tls"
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
	// volumes are mounted in the server's container besides /data.
	volumes []string
	// https gives the server a certificate, which the job's mc trusts.
	https bool
	// health is repeated in the container until it passes. Without it, the test waits for /minio/health/live.
	health []string
	// exec runs in the server's container, and job in a second one, which stays if the job ends with stay.
	exec, job string
	// The application creates the bucket files itself, or finds it with these properties.
	createsBucket, versioned bool
	anonymous, object        string
	// user is what app-user may do in that bucket.
	user string
	// application uses the other services of the set-up, after the job.
	application func(*testing.T, *container)
}

const (
	projectKey = "admin admin-secret"
	remote     = " s http://minio:9000 " + projectKey
	stay       = "; echo prepared; tail -f /dev/null"
	recreate   = "/usr/bin/mc rm -r --force s/files; /usr/bin/mc mb s/files; "

	remoteTLS   = " s https://minio:9000 " + projectKey
	seed        = "mkdir -p /tmp/in/files /tmp/in/two; echo 1 >/tmp/in/files/a; echo 2 >/tmp/in/two/b\n"
	objectsOnly = `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": ["arn:aws:s3:::files/*"]}]}`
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

// laterProjects were chosen in the same way. The first two are modules of Testcontainers, and the next
// two are jobs of continuous integration.
var laterProjects = []project{
	{source: "testcontainers/testcontainers-python", command: "server /data --address :9000", createsBucket: true},
	{source: "testcontainers/testcontainers-dotnet", command: "server /data", createsBucket: true,
		health: strings.Fields("curl -f http://localhost:9000/minio/health/ready")},
	{source: "apache/opendal", command: "server /data", health: imageConfig.Healthcheck.Test[1:], anonymous: "list get put",
		job: "mc alias set s http://127.0.0.1:9000/ " + projectKey + " && mc mb s/files && mc anonymous set public s/files"},
	// Only its set-up works. Its tests also list and delete objects as files of the volume.
	{source: "Altinity/clickhouse-backup", entryPoint: "mkdir -p /data/all/files && minio server /data/all", https: true, user: "get put",
		health: inShell("ls -lah /data/all/files/ && curl -skL https://localhost:9000/"),
		job:    "set -ex; mc alias set" + remoteTLS + "\n" + addUser + "mc admin policy create s app <( cat <<END\n" + objectsOnly + "\nEND\n)\n" + attach},
	{source: "overleaf/overleaf", command: "server /data", https: true, health: imageConfig.Healthcheck.Test[1:], user: "list get put",
		job: "set -ex; cd /tmp; mc alias set" + remoteTLS + " || sleep 3 && mc alias set" + remoteTLS + "; mc mb --ignore-existing s/files\n" +
			policy(`"s3:ListBucket"`, `"s3:PutObject", "s3:GetObject", "s3:ListBucketMultipartUploads"`)},
	{source: "OpenC3/cosmos", command: "server --address :9000 --console-address :9001 /data", uid: 1001, createsBucket: true, user: "list get",
		env: []string{"MINIO_BROWSER_REDIRECT_URL=http://app.test/minio"},
		job: "set -e; cd /tmp; mc alias set" + remote + "\n" + policy(`"s3:ListBucket", "s3:HeadBucket", "s3:CreateBucket"`, `"s3:GetObject", "s3:ListBucket"`)},
	{source: "cvat-ai/cvat", health: strings.Fields(curlLive), anonymous: "list get put", object: "sub/two/b",
		job: seed + "MC=/usr/bin/mc; $MC config host add --quiet --api s3v4" + remote + "; $MC mb s/files s/more\n" +
			"for b in s/files s/more; do $MC cp --recursive /tmp/in/files/ /tmp/in/two $b/sub/; done; $MC policy set public s/files"},
	{source: "WordPress/openverse", env: []string{"NAMES=files,more"}, port: 5000, health: inShell(mcReady), object: "a",
		entryPoint: `set -euxo pipefail; for b in ${NAMES//,/ }; do mkdir -p /data/"$b"; done; exec minio server /data --address :5000 --console-address :5001`,
		job: seed + "set -euxo pipefail; mc config host add s http://minio:5000 " + projectKey + "; cd /tmp/in\n" +
			`for b in */; do mc mb --ignore-existing s/"$b"; mc cp --r "$b" s/"$b"; mc ls s/"$b"; done`},
	{source: "opengisch/QFieldCloud", command: "server /data{1...4} --console-address :9001", volumes: strings.Fields("/data1 /data2 /data3 /data4"),
		health: []string{"curl", "-A", "Mozilla/5.0 (X11)", "-f", "http://minio:9000/minio/index.html"}, anonymous: "list get", versioned: true,
		job: "mc config host add" + remote + "; mc mb s/files; mc policy set download s/files/note; mc version enable s/files; exit 0;"},
	{source: "artefactual-sdps/enduro", entryPoint: `minio server --console-address ":9001" /storage`, volumes: []string{"/storage"},
		env: enduroVariables, application: useEnduro,
		job: "set -e; mc alias set" + remote + "; mc mb s/files --ignore-existing\n" +
			"mc event add s/files arn:minio:sqs::PRIMARY:redis --event put --ignore-existing\n" +
			"echo 1 >'/tmp/é a.zip'; mc cp -r '/tmp/é a.zip' 's/files/é a.zip'"},
	{source: "vmware-tanzu/velero", command: "server /storage --config-dir=/config", volumes: []string{"/storage", "/config"},
		job: "mc --config-dir=/tmp alias set" + remote + " && mc --config-dir=/tmp mb -p s/files"},
	{source: "penpot/penpot", command: "minio server /mnt/data --console-address :9001", volumes: []string{"/mnt/data"}, createsBucket: true, user: "list get put",
		job: "n=0; until mc alias set" + remote + ` -q; do n=$((n + 1)); [ "$n" -lt 30 ] || exit 1; sleep 1; done` + "\n" +
			"mc admin user info s app-user >/dev/null 2>&1 || " + addUser + "mc admin policy attach s readwrite --user=app-user -q"},
	{source: "neondatabase/neon", command: "server /data --address :9000 --console-address :9001", health: []string{"ashlar", "version"},
		job: "until (/usr/bin/mc alias set" + remote + ") do sleep 1; done; /usr/bin/mc mb s/files --region=eu-north-1; exit 0;"},
	{source: "mlflow/mlflow", health: strings.Fields(curlLive),
		job: "mc alias set" + remote + " && if ! mc ls s | grep --quiet files; then mc mb s/files; fi"},
	{source: "StarRocks/demo", entryPoint: "mkdir -p /data/files && minio " + usualCommand, health: strings.Fields(mcReady), user: "list get put",
		job: "until mc ls other >/dev/null 2>&1; do sleep 0.5; done; mc alias set" + remote + "\n" +
			"mc admin user svcacct add --access-key app-user --secret-key app-secret s admin"},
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
	s.uid = p.uid
	if p.entryPoint != "" {
		s.command = inShell(p.entryPoint)
	}
	check(t, os.Chown(s.volume, p.uid, 0))
	s.volumes = map[string]string{}
	for _, path := range p.volumes {
		s.volumes[path] = t.TempDir()
	}
	job := asMinIO(t, bundle, "")
	job.command, job.volumes = inShell(p.job), map[string]string{"/tmp": t.TempDir(), "/root/.mc": t.TempDir()}
	var trust *tls.Config
	if p.https {
		certs := job.volumes["/root/.mc"] + "/certs/CAs"
		check(t, os.MkdirAll(certs, 0o755))
		s.mounts["/root/.minio/certs"], trust = certs, &tls.Config{RootCAs: writeCertificate(t, certs), ServerName: "minio"}
	}
	c := s.run(t)
	c.port, c.tls = p.port, trust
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
	job.network = c.network()
	if strings.HasSuffix(p.job, stay) {
		contains(t, job.run(t).healthy().log(), "prepared")
	} else if p.job != "" {
		job.run(t).exits(0, "")
	}
	if p.application != nil {
		p.application(t, c)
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
	if user := abilities(t, c.s3("app-user", "app-secret")); user != p.user {
		t.Errorf("the user may %q", user)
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
