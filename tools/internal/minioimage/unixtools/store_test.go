package unixtools_test

import (
	"os"
	"syscall"
	"testing"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/minioimage/minioshell"
)

func TestARunningStoreIsNotRemoved(t *testing.T) {
	dir := t.TempDir()
	run := func(script string) {
		if err := new(minioshell.Programs).Run(t.Context(), minioshell.Call{Args: []string{"sh", "-c", script}, Environ: []string{"PATH=/none"}, Dir: dir}); err != nil {
			t.Fatalf("%s: exit code %d", script, exit.Code(err))
		}
	}
	run("mkdir -p data/{config,state,disks,photos} && touch data/config/gateway.toml")
	run("mkdir -p mnt/second/{disks,other} && touch mnt/second/keyring.copy && chmod 600 mnt/second/keyring.copy")
	var locks []*os.File
	for _, volume := range []string{"/data", "/mnt/second"} {
		disks, err := os.Open(dir + volume + "/disks")
		if err != nil {
			t.Fatal(err)
		}
		if err := syscall.Flock(int(disks.Fd()), syscall.LOCK_EX); err != nil {
			t.Fatal(err)
		}
		locks = append(locks, disks)
	}
	run(`! rm -rf mnt && ! mv mnt old && ! rm -rf mnt/second/* && test "$(cd mnt/second; echo *)" = "disks keyring.copy"`)
	run(`touch mnt/second/log && chmod -R 777 mnt && ls -l mnt/second >modes && grep -q '^-rw------- .*keyring' modes && grep -q '^-rwxrwxrwx .*log' modes`)
	run(`! rm -rf data/* && ! rm -rf data && ! mv data/disks . && cd data && test "$(echo *)" = "config disks state"`)
	run(`mkdir data/disks/a && touch f data/disks/a/f && ! rm -rf data/*/* && ! mv data/disks/a/f g && ! mv f data/disks/a`)
	run(`ls data/disks/a/f data/config/gateway.toml && mv f data && rm data/f`)

	if err := minioserver.NoteStore(dir+"/export", dir+"/data"); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"data", "export"} { // MinIO would delete objects
		run("cd " + path + ` && mkdir photos && ! rm -rf photos/2020 && ! rm -f photos/a.png && ! rm -rf photos && ! rm -rf logs &&
			rm -rf logs/* 2>&1 | grep -q 'mc rm -r --force ALIAS/BUCKET/FOLDER/'`)
		run("cd " + path + " && mkdir -p in/sub && touch in/a in/sub/b && rm in/a && rm -r in/sub && rm -f ready && rm -rf .cache")
	}
	run("! rm -rf export && ! rm -f export/photos/a.png")
	for _, lock := range locks {
		lock.Close()
	}
	run("rm -rf data/photos/2020 2>log && grep -q 'mc rm' log")
	run("rm -r data/* mnt")
}
