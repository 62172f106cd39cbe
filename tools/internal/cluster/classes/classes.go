// Package classes changes how a running cluster stores data: its storage classes, the medium of
// its disks, and the settings that it was formed with.
//
// It parses the values, sends the change to the placement quorum, which checks it, and describes the
// result from the new map. It moves no data. The class, settings and disk medium commands call it.
package classes

import (
	"context"
	"fmt"
	"io"
	"math"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// Render prints a table of at least one class.
func Render(out io.Writer, classes []health.ClassStatus) error {
	w := ui.NewTable(out)
	w.Line("CLASS\tMEDIUM\tCODE\tSTRIPE\tSMALL OBJECTS\tSTORED\tFREE\tSURVIVES DISKS/HOSTS/ZONES")
	var notes []string
	for _, c := range classes {
		stored, free := "-", "-"
		if !c.Counted.IsZero() {
			stored = ashlar.FormatSize(c.StoredBytes())
		}
		if c.Room != nil {
			free = ashlar.FormatSize(c.Room.IntactBytes())
		}
		w.Line("%s\t%v\t%v\t%s\t%v on %v, up to %s\t%s\t%s\t%d/%d/%d", c.Name, c.Medium, c.Large, ashlar.ExactSize(int64(c.StripeBytes)),
			c.Small, c.SmallMedium, ashlar.ExactSize(int64(c.SmallMax)), stored, free, c.Reads.Disks, c.Reads.Hosts, c.Reads.Zones)
		if former := c.FormerCodes(); former != "" {
			notes = append(notes, fmt.Sprintf("%s may still have stripes of %s: `ashlar plan` shows what is left to rewrite.", c.Name, former))
		}
	}
	if at := classes[0].Counted; !at.IsZero() {
		notes = append(notes, fmt.Sprintf("STORED is from the data check of %s.", at.UTC().Format("2006-01-02 15:04 UTC")))
	}
	for _, note := range notes {
		w.Line("%s", note)
	}
	return w.Flush()
}

// Size checks the range of a size of a class. Name is that of its flag or setting.
func Size(name string, bytes int64) (uint32, error) {
	if bytes < 1 || bytes > math.MaxInt32 {
		return 0, exit.Errorf(exit.Usage, "%s of %d bytes is out of range: want a size such as 1MiB", name, bytes)
	}
	return uint32(bytes), nil
}

// Set changes a class, and says what holds now. Q has the map of a formed cluster.
func Set(ctx context.Context, q *connect.Quorum, change placement.ClassChange) (topology.Class, string, error) {
	was, existed := q.Map().Class(change.Name)
	epoch, err := q.SetClass(ctx, change)
	if err == nil {
		err = q.Since(ctx, epoch)
	}
	if err != nil {
		return was, "", exit.ByKind(err)
	}
	is, _ := q.Map().Class(change.Name)
	text := fmt.Sprintf("New objects of %s get %v on %s in stripes of %s, and %v on %s up to %s.\n", is.Name, is.Large, disksOf(is.Medium),
		ashlar.ExactSize(int64(is.StripeBytes)), is.Small, disksOf(is.SmallMedium), ashlar.ExactSize(int64(is.SmallMax)))
	was.StripeBytes, was.SmallMax = is.StripeBytes, is.SmallMax
	if existed && was != is {
		text += "Stored objects stay as they are until a plan is applied.\nNext:  ashlar plan\n"
	}
	return is, text, nil
}

func disksOf(m topology.Medium) string {
	return map[topology.Medium]string{topology.MediumAny: "any disks", topology.MediumSSD: "SSDs", topology.MediumHDD: "hard disks"}[m]
}
