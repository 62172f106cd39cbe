//go:build minio

package importer

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/internal/freeport"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/pages"
)

var (
	minioProgram = flag.String("minio", "minio", "MinIO's server program")
	mcProgram    = flag.String("mc", "mc", "MinIO's client program")
	update       = flag.Bool("update", false, "write the output into the manual")
	turns        = flag.Int("rclone.turns", 0, "also time the import and rclone in this many alternating turns")
)

func freeAddress(t *testing.T) string {
	port, err := freeport.Take()
	must(t, err)
	return freeport.Address(port)
}

// fillMany writes objects under many/.
func (s site) fillMany(bucket string, count, keys, size int) {
	var group errgroup.Group
	group.SetLimit(8)
	for i := range count {
		group.Go(func() error {
			_, _, err := s.try("PUT", fmt.Sprint(bucket, "/many/", i%keys), strings.Repeat(fmt.Sprintf("%08d", i), size/8))
			return err
		})
	}
	must(s.t, group.Wait())
}

// startMinIO starts MinIO and a cluster. The commands that it returns run in dir and know both.
func startMinIO(t *testing.T, dir string) (from, to site, command func(string, ...string) *exec.Cmd, execute func(string, ...string) string) {
	program := devtest.Program(t)
	from, to = newSite(t, freeAddress(t), "minioadmin", "minioadmin"), newSite(t, freeAddress(t), "dev", "dev-secret")
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "MINIO_UPDATE=off", "MC_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off",
		"MC_HOST_m=http://minioadmin:minioadmin@" + from.address(), "ASHLAR_SOURCE_ACCESS_KEY=minioadmin", "ASHLAR_SOURCE_SECRET_KEY=minioadmin",
		"ASHLAR_ACCESS_KEY=dev", "ASHLAR_SECRET_KEY=dev-secret", "AWS_ENDPOINT_URL=" + to.Endpoint}
	command = func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.Env = dir, env
		return cmd
	}
	execute = func(name string, args ...string) string {
		out, err := command(name, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %s: %v\n%s", name, args, err, out)
		}
		return string(out)
	}
	for _, server := range []*exec.Cmd{
		command(*minioProgram, "server", "--address", from.address(), "minio"),
		command(program, "dev", "--dir", "ashlar", "--s3", to.address(), "--admin-listen", freeAddress(t), "--console-listen", "", "--zones", "3", "--hosts", "1", "--disks", "2", "--members", "1", "--disk-size", "2GiB"),
	} {
		must(t, server.Start())
		t.Cleanup(func() { _, _ = server.Process.Signal(os.Interrupt), server.Wait() })
	}
	// MinIO only lists: a bucket that is deleted during its start may come back.
	devtest.Eventually(t, 2*time.Minute, func() error { _, _, err := from.try("GET", "", ""); return err })
	devtest.Eventually(t, 2*time.Minute, func() error { _, _, err := to.try("PUT", "ready", ""); return err })
	to.do("DELETE", "ready", "")
	return from, to, command, execute
}

// TestPage runs the commands of the manual's pages.
func TestPage(t *testing.T) {
	dir := t.TempDir()
	from, _, command, execute := startMinIO(t, dir)
	from.do("PUT", "photos", "")
	from.versioning("photos", "Enabled")
	from.do("PUT", "photos|lifecycle", expireAll)
	from.fillMany("photos", 40, 40, 256<<10)
	from.do("PUT", "reports", "")
	from.put("reports/2026/draft.pdf", "draft")
	from.put("reports/2026/final.pdf", "final")
	must(t, os.WriteFile(filepath.Join(dir, "hidden.txt"), nil, 0o600))
	for _, line := range []string{"admin user add m ann ann-secret", "admin policy attach m readwrite --user ann", "quota set m/reports --size 1GB", "admin cluster iam export m"} {
		execute(*mcProgram, strings.Fields(line)...)
	}
	names := strings.NewReplacer("https://minio.example:9000", from.Endpoint, "old-iam", "m-iam")
	show := func(page, heading string, number int, succeeds bool) {
		blocks, err := pages.Below("../../../docs/tasks/"+page, heading, "console")
		must(t, err)
		shown := blocks[number].Commands()[0]
		out, err := command(devtest.Program(t), strings.Fields(names.Replace(shown.Line))[1:]...).CombinedOutput()
		if (err == nil) != succeeds {
			t.Errorf("%s: %v\n%s", shown.Line, err, out)
		}
		must(t, shown.Check(string(out), *update))
	}
	show("import-users.md", "Users and policies from MinIO", 0, true)
	show("import.md", "Prepare", 0, true)
	execute(devtest.Program(t), "import", from.Endpoint, "--iam", "m-iam-info.zip")
	from.do("DELETE", "reports/2026/draft.pdf", "")
	from.put("photos/new.jpg", "new")
	show("import.md", "Prepare", 1, false)
	show("import.md", "Cut over", 0, true)
}

// TestMinIO imports a real MinIO into a real cluster with the real command, and kills it twice.
func TestMinIO(t *testing.T) {
	program, dir := devtest.Program(t), t.TempDir()
	from, to, command, execute := startMinIO(t, dir)
	from.fill()
	from.fillMany("photos", 1200, 500, 64) // more than a page
	must(t, os.WriteFile(filepath.Join(dir, "photos.json"), []byte(annPolicy), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "read.json"), []byte(readPolicy), 0o600))
	for line := range strings.SplitSeq(`policy create m photos photos.json;policy create m read read.json;user add m ann ann-secret;user add m bob bob-secret;user add m off off-secret;
		policy attach m photos --user ann;group add m readers bob off;policy attach m read --group readers;user disable m off;
		user svcacct add m ann --access-key app --secret-key app-secret --policy read.json;user svcacct add m minioadmin --access-key ops --secret-key ops-secret;cluster iam export m`, ";") {
		execute(*mcProgram, strings.Fields("admin "+line)...)
	}
	args := []string{"import", from.Endpoint, "--iam", "m-iam-info.zip"}
	for _, key := range []string{"photos/many/150", "photos/many/300"} {
		cmd := command(program, args...)
		must(t, cmd.Start())
		devtest.Eventually(t, 2*time.Minute, func() error { _, _, err := to.try("HEAD", key, ""); return err })
		if err := cmd.Process.Kill(); err != nil || cmd.Wait() == nil {
			t.Fatal("the import ended before it was killed")
		}
	}
	t.Log(execute(program, append(args, "--verify", "--final")...))
	wantEqual(t, from, to)
	wantAccess(t, from)
	wantAccess(t, to)
	if out := execute(program, args...); !strings.Contains(out, " 0 versions copied") || !strings.Contains(out, "0 failed,") || !strings.Contains(out, " 0 only") {
		t.Error("a repeated import:", out)
	}

	remote := func(s site) string {
		return fmt.Sprintf(":s3,provider=Minio,endpoint='%s',access_key_id=%s,secret_access_key=%s:", s.Endpoint, s.AccessKey, s.SecretKey)
	}
	for turn := range *turns {
		for _, load := range [][2]int{{500, 16 << 10}, {12, 8 << 20}} {
			bucket := fmt.Sprint("rate-", turn, "-", load[0])
			from.do("PUT", bucket, "")
			from.fillMany(bucket, load[0], load[0], load[1])
			tools := [][]string{{program, "import", from.Endpoint + "/" + bucket}, {"rclone", "copy", "--transfers", "16", remote(from) + bucket, remote(to) + bucket + "-rclone"}}
			for i := range tools {
				tool, began := tools[(i+turn)%2], time.Now()
				execute(tool[0], tool[1:]...)
				t.Logf("%d objects of %d bytes: %s %v", load[0], load[1], filepath.Base(tool[0]), time.Since(began))
			}
		}
	}
}
