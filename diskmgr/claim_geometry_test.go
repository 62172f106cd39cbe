package diskmgr_test

import (
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
)

// A directory may grow, so its segments must not depend on a small beginning.
func TestASmallDirectoryGetsLongSegments(t *testing.T) {
	dir := newDirectory(t)
	if err := dir.Create(ashlar.GiB); err != nil {
		t.Fatal(err)
	}
	if g := claim(t, dir.File(), options()).Label().Geometry; g.SegmentBytes != 64*ashlar.MiB {
		t.Errorf("%+v", g)
	}
}

func TestAnImpossibleSegmentSizeLeavesTheDeviceBlank(t *testing.T) {
	path, o := blankFile(t), options()
	o.SegmentBytes = 3 * ashlar.MiB
	_, err := diskmgr.Claim(t.Context(), path, o)
	if found := diskmgr.Examine(t.Context(), []string{path}, ours)[0]; !ashlar.Is(err, ashlar.Invalid) || found.State != diskmgr.Blank ||
		!strings.Contains(err.Error(), "segment size") {
		t.Errorf("it is %v: %v", found.State, err)
	}
}
