package simulation

import (
	"flag"
	"fmt"
	"testing"

	"ashlar/internal/race"
	"ashlar/tools/internal/rigs/seeded"
)

// Main runs the tests of a package that plays scenarios, with the seeded runtime if that is possible.
func Main(m *testing.M) {
	if err := seeded.Relink(); err != nil { // the tests of seeded fail if this is a defect
		fmt.Printf("A seed may not repeat its history: %v\n", err)
	}
	if race.Enabled { // it makes a run ten times slower; -short=false runs all tests, and needs a -timeout
		if err := flag.Set("test.short", "true"); err != nil {
			panic(err)
		}
	}
	m.Run()
}
