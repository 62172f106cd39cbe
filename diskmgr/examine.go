package diskmgr

import (
	"context"
	"os"
	"slices"

	"ashlar"
	"ashlar/diskmgr/probe"
	"ashlar/internal/parallel"
)

// Examine is Discover for the given device nodes and files only. A node may have any name, as
// in a container.
func Examine(ctx context.Context, paths []string, cluster ashlar.ClusterID) []Found {
	list := make([]Found, len(paths))
	parallel.Each(lookersMax, slices.All(paths), func(i int, path string) {
		if d, err := factsOf(os.DirFS("/"), path); InDirectory(path) && os.IsNotExist(err) {
			list[i] = unreadable(probe.Device{Path: path}, missingFile(path))
		} else if err != nil {
			list[i] = notOurs(probe.Device{Path: path}, ashlar.Invalid, err.Error())
		} else {
			list[i] = lookInTime(ctx, d, cluster)
		}
	})
	return list
}
