package operate

import (
	"context"
	"fmt"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/health"
)

// GarbageEmpty is the question that frees the trash before its grace has ended.
const GarbageEmpty = "gc empty"

// aheadMax is how far the time of an entry may be ahead of this clock. A later one is not emptied:
// until that time, nothing that is deleted would have a grace.
const aheadMax = 5 * time.Second

// Emptied is the response to GarbageEmpty.
type Emptied struct {
	// Rows and Bytes are those of the entries that were made due.
	Rows  int    `json:"rows"`
	Bytes uint64 `json:"bytes"`
	// Done: all of them were freed when the command ended.
	Done bool `json:"done"`
}

// empty makes what is in the trash now due, and waits a while for the hosts to free it.
func (c *Cluster) empty(ctx context.Context) (*Emptied, error) {
	m := c.Maps()
	began, e := time.Now(), &Emptied{}
	removing := meta.Bind(c.Meta, meta.Options{Removal: true}) // the command must work on a full state volume
	due := make([]time.Time, len(m.Shards))
	for i := range due {
		err := trash.Each(ctx, c.Meta, ashlar.ShardID(i), func(entry trash.Entry) {
			if entry.Dropped.Before(began.Add(aheadMax)) {
				due[i] = entry.Dropped.Add(time.Nanosecond)
				e.Rows++
				for _, x := range entry.Extents {
					e.Bytes += x.Bytes
				}
			}
		})
		if err == nil && !due[i].IsZero() {
			err = trash.EndGrace(ctx, removing, ashlar.ShardID(i), due[i])
		}
		if err != nil {
			return nil, fmt.Errorf("trash of shard %d: %w", i, err)
		}
	}
	ctx, cancel := context.WithDeadline(ctx, began.Add(CallMax/2))
	defer cancel()
	for i := 0; i < len(due); {
		if !due[i].IsZero() {
			if left, err := trash.HasBefore(ctx, c.Meta, ashlar.ShardID(i), due[i]); left || err != nil {
				if ashlar.Sleep(ctx, time.Second/2) != nil {
					return e, nil
				}
				continue
			}
		}
		i++
	}
	e.Done = true
	return e, nil
}

// Render prints it for people.
func (e *Emptied) Render(w io.Writer) error {
	if e.Rows == 0 {
		_, err := fmt.Fprintln(w, "The trash is empty.")
		return err
	}
	state := "were freed"
	if !e.Done {
		state = "are being freed; `ashlar gc status` shows what is left, and `ashlar status` whether replaced data is kept"
	}
	_, err := fmt.Fprintf(w, "Trash entries (%d, with %s) %s.\n"+
		"Earlier backups can no longer restore those objects, and downloads of them that are in progress fail.\n", e.Rows, health.Size(e.Bytes), state)
	return err
}
