package main

import (
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"ashlar/daemon"
	"ashlar/placement/health"
	"ashlar/tools/internal/container"
)

// inContainer is a variable for tests.
var inContainer = container.Inside

// forThisMachine rewords advice about systemd in the container image.
func forThisMachine(text string) string {
	if inContainer() {
		return health.ForContainer(text)
	}
	return text
}

// rewordingWriter does that for the output of a package that writes each message in one call.
type rewordingWriter struct{ out io.Writer }

func (w rewordingWriter) Write(message []byte) (int, error) {
	if _, err := io.WriteString(w.out, forThisMachine(string(message))); err != nil {
		return 0, err
	}
	return len(message), nil
}

// rewordHelp does that for the help of any command below root, when it is shown.
func rewordHelp(root *cobra.Command) {
	show := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.Long, cmd.Example = forThisMachine(cmd.Long), forThisMachine(cmd.Example)
		show(cmd, args)
	})
}

// useVolumeForScratch gives the commands of a container with a read-only root a place for their
// temporary files and checkpoints. A volume at /tmp would keep Kubernetes from draining the node.
func useVolumeForScratch() {
	const stateDir = "/var/lib/ashlar"
	if !container.Inside() || unix.Access(stateDir, unix.W_OK) != nil {
		return
	}
	if os.Getenv("TMPDIR") == "" && unix.Access("/tmp", unix.W_OK) != nil {
		os.Setenv("TMPDIR", stateDir)
	}
	if os.Getenv("XDG_CACHE_HOME") == "" && unix.Access(os.Getenv("HOME"), unix.W_OK) != nil {
		os.Setenv("XDG_CACHE_HOME", filepath.Join(stateDir, "cache"))
	}
}

// limitContainerHeap is limitHeap for all services in one process.
func limitContainerHeap() {
	limitHeap(daemon.BufferBytes(0, container.CountDisks())+daemon.GatewayBufferBytes(), 2)
}
