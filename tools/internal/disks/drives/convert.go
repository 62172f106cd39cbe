package drives

import (
	"context"
	"fmt"
	"io"

	"ashlar"
	"ashlar/diskmgr"
)

// Convert gives the disk in a directory a packed file, or a sparse one.
func Convert(ctx context.Context, out io.Writer, path string, sparse bool) error {
	dir, err := diskmgr.StatDirectory(path)
	if err != nil {
		return err
	}
	format := "packed"
	if sparse {
		format = "sparse"
	}
	converted, err := dir.Convert(ctx, sparse)
	switch {
	case ashlar.Is(err, ashlar.Busy):
		return ashlar.E("disk convert", "", ashlar.Denied, fmt.Errorf("the disk in %s is in use: stop the daemon or the container first", dir.Path))
	case err != nil:
	case converted:
		_, err = fmt.Fprintf(out, "%s is a %s file now.\n", dir.File(), format)
	default:
		_, err = fmt.Fprintf(out, "%s is a %s file already.\n", dir.File(), format)
	}
	return err
}
