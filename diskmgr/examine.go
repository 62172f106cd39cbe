package diskmgr

import (
	"context"
	"os"
	"sync"

	"ashlar"
	"ashlar/diskmgr/probe"
)

// Examine is Discover for the given device nodes and files only. A node may have any name, as
// in a container.
func Examine(ctx context.Context, paths []string, cluster ashlar.ClusterID) []Found {
	list := make([]Found, len(paths))
	var all sync.WaitGroup
	tokens := make(chan struct{}, lookersMax)
	for i, path := range paths {
		all.Go(func() {
			tokens <- struct{}{}
			defer func() { <-tokens }()
			if d, err := factsOf(os.DirFS("/"), path); InDirectory(path) && os.IsNotExist(err) {
				list[i] = unreadable(probe.Device{Path: path}, missingFile(path))
			} else if err != nil {
				list[i] = notOurs(probe.Device{Path: path}, ashlar.Invalid, err.Error())
			} else {
				list[i] = lookInTime(ctx, d, cluster)
			}
		})
	}
	all.Wait()
	return list
}
