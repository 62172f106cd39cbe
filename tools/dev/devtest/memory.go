package devtest

import (
	"flag"
	"os"
	"strings"

	"ashlar"
	"ashlar/segment/segmenttest"
)

// memoryBytesMin is enough for the files and processes of two packages.
const memoryBytesMin = 12 * ashlar.GiB

// IsCampaign reports whether the command line has a flag of the package's own, such as a duration.
func IsCampaign() (is bool) {
	flag.Visit(func(f *flag.Flag) { is = is || !strings.HasPrefix(f.Name, "test.") })
	return is
}

// useMemory puts the directories of t.TempDir on a tmpfs if enough memory is free, because dozens of services
// otherwise wait for each other's flushes. Campaigns and measurements stay on the disk.
func useMemory() (remove func()) {
	if os.Getenv("GOTMPDIR") == "" && !IsCampaign() {
		if path, ok := segmenttest.MakeMemoryDir(memoryBytesMin); ok {
			os.Setenv("GOTMPDIR", path)
			return func() { os.RemoveAll(path) }
		}
	}
	return func() {}
}
