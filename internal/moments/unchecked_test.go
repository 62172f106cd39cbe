package moments

import (
	"testing"
	"time"
)

func TestACopyThatAWrongClockHasDatedCanBeChecked(t *testing.T) {
	dir := t.TempDir()
	if err := Placement.writeInventory(dir, inventory{Unchecked: true, Found: time.Now().AddDate(10, 0, 0)}); err != nil {
		t.Fatal(err)
	}
	if since := Placement.UncheckedSince(dir); since.IsZero() || since.After(time.Now()) {
		t.Errorf("the copy is unchecked since %v", since)
	}
}
