//go:build integration && kubernetes

package kubernetes

import (
	"compress/gzip"
	"debug/elf"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"ashlar/tools/internal/rigs/pages"
)

var (
	minioProgram = flag.String("minio", "/opt/minio/bin/minio", "absolute `path` of the program minio")
	mcProgram    = flag.String("mc", "/opt/minio/bin/mc", "absolute `path` of the program mc")
)

// importMinIO fills a volume with MinIO, and runs the manual's Job on it.
func (r *release) importMinIO(t *testing.T) {
	const user, password = "old-root", "-a/pass:word@1"
	volume := strings.Fields(run(t, "kubectl", "get", "pv", `--template={{range .items}}{{if and (not .spec.claimRef) (eq .spec.volumeMode "Filesystem")}}{{.metadata.name}} {{end}}{{end}}`))[0]
	dir := r.dir + "/volumes/" + volume
	server := exec.Command(*minioProgram, "server", "--address=127.0.0.1:9500", dir)
	server.Env = append(os.Environ(), "MINIO_ROOT_USER="+user, "MINIO_ROOT_PASSWORD="+password, "MINIO_UPDATE=off", "MINIO_BROWSER=off")
	check(t, server.Start())
	mc := *mcProgram
	eventually(t, "MinIO", func() error {
		_, err := try("", mc, "alias", "set", "--", "old", "http://127.0.0.1:9500", user, password)
		return err
	})
	for _, command := range []string{"mb --with-versioning old/reports", "cp " + r.dir + "/upload old/reports/", "admin user add old ann the-secret-of-ann", "admin policy attach old readonly --user ann"} {
		run(t, mc, strings.Fields(command)...)
	}
	check(t, server.Process.Signal(syscall.SIGTERM))
	_ = server.Wait() // its exit code after a signal does not matter
	run(t, "chown", "-R", "1000:1000", dir)

	r.loadMinIOImage(t, strings.TrimPrefix(volume, "filesystem-")[:1])
	apply(t, claimOf("minio", volume))
	run(t, "kubectl", "create", "secret", "generic", "minio", "--from-literal=rootUser="+user, "--from-literal=rootPassword="+password)
	blocks, err := pages.Below(page, "Import from MinIO", "sh")
	check(t, err)
	out, err := try("", "env", "--chdir", r.dir, "sh", "-ec", strings.Replace(strings.Join(blocks[0].Lines, "\n"), "24h", waitMax.String(), 1))
	t.Log(out)
	if err != nil || !strings.Contains(out, "\n0 failed") {
		logs, _ := try("", "kubectl", "logs", "--all-containers", "--prefix", "job/import-minio")
		t.Fatal(err, logs)
	}
	if run(t, "env", "AWS_ACCESS_KEY_ID=ann", "AWS_SECRET_ACCESS_KEY=the-secret-of-ann", "aws", "--endpoint-url=http://"+r.address, "s3", "cp", "s3://reports/upload", "-") != read(t, r.dir+"/upload") {
		t.Error("MinIO's object differs")
	}
}

// loadMinIOImage gives a node an image of the Job's name, with the two programs.
func (r *release) loadMinIOImage(t *testing.T, zone string) {
	files := []string{*minioProgram, *mcProgram}
	mc, err := elf.Open(files[1])
	check(t, err)
	defer mc.Close()
	if section := mc.Section(".interp"); section != nil { // it needs the loader, but no library
		loader, err := section.Data()
		check(t, err)
		files = append(files, strings.TrimRight(string(loader), "\x00"))
	}
	run(t, "tar", append([]string{"-chf", r.dir + "/minio-layer.tar"}, files...)...)
	name := regexp.MustCompile(`&minio (\S+)`).FindStringSubmatch(read(t, importJob))[1]
	path := "PATH=" + filepath.Dir(*minioProgram) + ":" + filepath.Dir(*mcProgram)
	writeImage(t, r.dir+"/minio.tar", name, v1.Config{Env: []string{path}}, r.dir+"/minio-layer.tar", tarball.WithCompressionLevel(gzip.NoCompression))
	run(t, "ctr", "--address=/run/"+zone+"/containerd.sock", "--namespace=k8s.io", "images", "import", r.dir+"/minio.tar")
}
