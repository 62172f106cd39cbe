package drives

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestIdleDevicesAreLeftAlone(t *testing.T) {
	root, dir := fstest.MapFS{"sys/block/sda/size": {Data: []byte("1000000")}, "sys/block/sda/dev": {Data: []byte("8:0")}}, t.TempDir()
	read := func(sectors string) {
		root["sys/block/sda/stat"] = &fstest.MapFile{Data: []byte("1 0 " + sectors + " 0 0 0 0 0")}
	}
	for _, c := range []struct {
		before, after string
		active        bool
	}{{"8", "16", true}, {"16", "16", false}, {"24", "32", true}} {
		read(c.before)
		err := WithActive(root, dir, func(paths []string) error {
			read(c.after)
			if slices.Contains(paths, "/dev/sda") != c.active {
				t.Errorf("%+v: %q", c, paths)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
