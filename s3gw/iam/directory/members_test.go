package directory

import (
	"errors"
	"fmt"
	"testing"

	"ashlar/placement/topology"
)

func TestMembersComeFromTheIndex(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	d := w.one
	d.maps = func() *topology.Map { return &topology.Map{Level: topology.Level6} }
	_, err := d.Create(ctx, w.home, Group, &Principal{Name: "g", Path: "/"})
	for i := range 100 {
		_, failed := d.Create(ctx, w.home, User, &Principal{Name: fmt.Sprintf("U%02d", i), Path: "/"})
		err = errors.Join(err, failed)
	}
	err = errors.Join(err, d.alter(ctx, w.home, User, "U50", func(_ *change, p *Principal) error {
		p.Groups = []string{"g"} // as an older gateway does
		return nil
	}))
	_, failed := d.IndexBuilder(d.members.Runner).Round(ctx)
	err = errors.Join(err, failed, d.Join(ctx, w.home, "U60", "g"), d.Join(ctx, w.home, "U70", "g"), d.Join(ctx, w.home, "U80", "g"),
		d.Leave(ctx, w.home, "U60", "g"), d.Rename(ctx, w.home, User, "U70", "zoe", ""), d.Rename(ctx, w.home, User, "U80", "u80", ""))
	if err != nil {
		t.Fatal(err)
	}
	w.meta.gets.Store(0)
	list, next, err := d.Members(ctx, w.home, "g", "", 2)
	if err != nil || len(list) != 2 || list[0].Name != "U50" || next != "u80" || w.meta.gets.Load() != 4 {
		t.Fatalf("%v, next %q, %d single reads: %v", list, next, w.meta.gets.Load(), err)
	}
	if list, next, err = d.Members(ctx, w.home, "g", next, 2); err != nil || len(list) != 1 || list[0].Name != "zoe" || next != "" {
		t.Errorf("%v, next %q: %v", list, next, err)
	}
}
