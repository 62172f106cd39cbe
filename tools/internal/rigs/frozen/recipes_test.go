//go:build integration

package frozen

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// recipe says how a store is written. Its name begins with the version, and ends with "stopped" or "killed".
type recipe struct {
	name string
	// start is the command line. That of a dev cluster gets the flags that all have.
	start string
	env   []string
	// secret is the content of secretFile.
	secret string
	// unfinished is the work that is left when the store ends.
	unfinished func(*writer)
	// backup is the format of a metadata backup to take.
	backup byte
}

const (
	secretFile  = "/run/secrets/supplied"
	suppliedKey = "YSBrZXkgdGhhdCB0aGUgb3BlcmF0b3Igc3VwcGxpZXM="
	minioKMSKey = "MINIO_KMS_SECRET_KEY=k1:" + suppliedKey
)

var recipes = []recipe{
	{name: "1-stopped", start: "dev --processes", backup: 1},
	{name: "1-repairs-killed", start: "dev", unfinished: (*writer).queueRepairs},
	{name: "2-stopped", start: "dev"},
	{name: "2-repairs-killed", start: "dev --processes --tls-inside", unfinished: (*writer).queueRepairs},
	{name: "3-stopped", start: "dev --processes --tls-inside", backup: 2},
	{name: "3-split-killed", start: "dev", unfinished: (*writer).beginSplit},
	{name: "3-container-stopped", start: "container"}, // a preallocated disk
	{name: "3-no-keyring-killed", start: byHand},      // its secrets are not sealed
	{name: "4-stopped", start: "dev --processes", backup: 3},
	{name: "4-split-killed", start: "dev", unfinished: (*writer).beginSplit},
	{name: "5-stopped", start: "dev --processes", backup: 4},
	{name: "5-backlog-killed", start: "dev", unfinished: (*writer).leaveBacklog},
	{name: "5-container-killed", start: "container"}, // a sparse disk
	{name: "6-stopped", start: "dev --processes --tls-inside", backup: 4},
	{name: "6-repairs-killed", start: "dev", unfinished: (*writer).queueRepairs},
	{name: "6-split-killed", start: "dev", unfinished: (*writer).beginSplit},
	{name: "6-backlog-killed", start: "dev", unfinished: (*writer).leaveBacklog},
	{name: "6-no-keyring-stopped", start: byHand},     // the root secret seals its secrets
	{name: "6-container-stopped", start: "container"}, // a packed disk, like those below
	{name: "6-container-secret-killed", start: "container", env: []string{"ASHLAR_CLUSTER_SECRET_FILE=" + secretFile}, secret: suppliedKey},
	{name: "6-container-keyring-stopped", start: "container", env: []string{"ASHLAR_KEYRING_FILE=" + secretFile}, secret: "sse-s3 first " + suppliedKey},
	{name: "6-container-minio-killed", start: "container", env: []string{"MINIO_ROOT_USER=" + rootAccessKey, "MINIO_ROOT_PASSWORD=" + rootSecret, minioKMSKey}},
}

// write has the machine's binary create the store, and ends it.
func (r recipe) write(m *machine) {
	w := &writer{machine: m}
	_, err := fmt.Sscanf(r.name, "%d-", &w.Version)
	must(m.T, err)
	w.formerFlags = w.Version <= 6
	if have := string(w.run("version")); w.Version >= 4 && !strings.HasPrefix(have, fmt.Sprintf("ashlar %d.", w.Version)) {
		w.Fatalf("%s cannot be written by %s", r.name, have)
	}
	w.Start, w.Env = r.start, slices.Clone(r.env)
	if !slices.Contains(r.env, minioKMSKey) {
		w.Env = append(w.Env, "ASHLAR_ACCESS_KEY="+rootAccessKey, "ASHLAR_SECRET_KEY="+rootSecret)
	} else { // for the commands
		w.Env = append(w.Env, "AWS_ACCESS_KEY_ID="+rootAccessKey, "AWS_SECRET_ACCESS_KEY="+rootSecret)
	}
	switch {
	case w.isDev():
		w.Start = w.devCommand(r.start, devDir, endpoint) + " --tls " + strings.TrimPrefix(tlsEndpoint, "https://")
	case w.isContainer():
		w.Env = append(w.Env, "ASHLAR_CAPACITY=3GiB")
	default:
		w.configureByHand()
	}
	if strings.Contains(r.name, "-backlog-") {
		w.Start += " --replicate-to " + standbyURL
		w.Standby = w.devCommand("dev", standbyDir, standbyURL) + " --replicate-to " + endpoint
	}
	if r.secret != "" {
		must(m.T, os.WriteFile(w.path(secretFile), []byte(r.secret+"\n"), 0o600))
	}
	w.open()
	w.awaitHealthy(w.Version)
	if w.Standby != "" {
		w.eventually(func() error { return second(w.try("site add other --keep-deleted 0 --endpoint " + endpoint)) })
	}
	w.fill()
	if w.Version >= 3 && w.isDev() {
		w.splitBucket()
	}
	if r.backup != 0 {
		w.takeBackup(r.backup)
	}
	w.recordAll()
	if r.unfinished != nil {
		r.unfinished(w)
	}
	if strings.HasSuffix(r.name, "-killed") {
		w.stop(syscall.SIGKILL)
	} else {
		w.stop(syscall.SIGTERM)
	}
}

func second[T any](_ T, err error) error { return err }

// devCommand adds the flags for three hosts with two disks each.
func (w *writer) devCommand(start, dir, url string) string {
	start += " --dir " + dir + " --s3 " + strings.TrimPrefix(url, "http://") + " --admin 127.0.0.1:0 --kms-keys k1" +
		" --zones 3 --hosts 1 --disks 2 --disk-size 256MiB --members 1"
	if strings.Contains(start, "--processes") {
		start += " --gateways 1"
	}
	if w.Version >= 2 {
		start += " --default-encryption none --out-after 1h"
	}
	if w.Version >= 3 {
		start += " --small-max 32KiB" // so that an encrypted object has an erasure code
	}
	return start
}

func (w *writer) configureByHand() {
	const common = "name = 's1'\nplacement = ['127.0.0.1:7102']\n"
	for path, text := range map[string]string{
		"config/root.secret": rootSecret,
		"config/placement.toml": "name = 's1'\ncluster = 'main'\ndir = '/data/state/placement'\npeers.s1 = 'http://127.0.0.1:7101'\nrpc.s1 = '127.0.0.1:7102'\n" +
			"new-cluster = {large = '2+1', small = '1+2', stripe-bytes = 2097152, groups = 32, shards = 4, expect-hosts = 1, expect-disks = 4}\n",
		"config/daemon.toml": common + "zone = 'main'\ndir = '/data/state/daemon'\nlisten = '127.0.0.1:7201'\nlisten-rpc = '127.0.0.1:7202'\n" +
			"disks = ['/data/disks/1', '/data/disks/2', '/data/disks/3', '/data/disks/4']\nclaim-blank = true\n",
		"config/gateway.toml": common + "listen = '127.0.0.1:9000'\nroot-access-key = '" + rootAccessKey + "'\nroot-secret-file = '/data/config/root.secret'\n",
		"disks/1":             "", "disks/2": "", "disks/3": "", "disks/4": "",
	} {
		path = w.path("/data/" + path)
		must(w.T, os.MkdirAll(filepath.Dir(path), 0o700))
		must(w.T, os.WriteFile(path, []byte(text), 0o600))
		if text == "" {
			must(w.T, os.Truncate(path, 256<<20))
		}
	}
}

// recordAll asks again for all probes, because listings have changed since they were noted.
func (w *writer) recordAll() {
	w.Probes = nil
	for _, p := range w.asked {
		w.Probes = append(w.Probes, w.record(p))
	}
}

func (w *writer) takeBackup(format byte) {
	w.run("backup create " + backupFile + w.where())
	backup, err := os.ReadFile(w.path(backupFile))
	must(w.T, err)
	if _, rest, _ := strings.Cut(string(backup), "ashlar backup\n"); rest[0] != format {
		w.Fatalf("the backup has format %d, want %d", rest[0], format)
	}
	w.Backup = true
}

// splitCommand splits by hash in version 3, and later by range.
func (w *writer) splitCommand(partition int) string {
	line := fmt.Sprint("partition split partitions ", partition, w.where())
	if w.Version >= 4 {
		line += " --by-range"
	}
	return line
}

func (w *writer) splitBucket() {
	w.bucket("partitions", nil)
	for n := range 40 {
		w.put(fmt.Sprintf("/partitions/old/%02d", n), n, nil)
	}
	w.run(w.splitCommand(0) + " --wait")
}

func (w *writer) beginSplit() {
	w.run(w.splitCommand(1))
	for {
		switch phase := w.do(probe{Command: "partition list partitions --json" + w.where()})["/relocation/phase"]; {
		case phase == nil:
			w.Fatal("the split has ended too early: write the store again")
		case phase[0] != "preparing":
			w.Log("the split is", phase[0])
			return
		}
	}
}

// queueRepairs writes while a disk is dead. It works again when the store is opened.
func (w *writer) queueRepairs() {
	w.run("dev kill-disk b1/d01" + w.where())
	for n := range 6 {
		w.put(fmt.Sprint("/plain/old/degraded-", n), 1000, nil)
	}
	w.put("/plain/old/degraded-large", 2<<20, nil)
	w.eventually(func() error {
		if st, err := w.status(); err != nil || st.RepairPieces == 0 {
			return fmt.Errorf("no repair is queued: %+v, %v", st, err)
		}
		return nil
	})
	w.recordAll()
	w.stop(syscall.SIGKILL)
	must(w.T, os.RemoveAll(w.path(devDir+"/faults")))
}

// leaveBacklog writes while the standby is stopped.
func (w *writer) leaveBacklog() {
	w.awaitStandby()
	w.running["standby"].Stop(syscall.SIGTERM)
	delete(w.running, "standby")
	w.put("/plain/old/unsent", 5000, nil)
	w.put("/versions/old/unsent", 100, nil)
	w.put("/encrypted/old/unsent", 100, nil)
	w.do(iam("CreateUser", "UserName", "unsent"))
	w.recordAll()
}
