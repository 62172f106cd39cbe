package console

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// Some names are not expected, as those of objects that are written during the download.
func TestNoMemberIsFileAndFolder(t *testing.T) {
	parts := []string{"a", "a", "b", "a~", "a~0", "a~1", "a~2", "a-"}
	for seed := range uint64(3000) {
		random, z := rand.New(rand.NewPCG(seed, 0)), &zipFile{taken: map[string]bool{}}
		var names, claimed []string
		for range 6 {
			name := parts[random.IntN(len(parts))]
			for random.IntN(2) == 0 {
				name += "/" + parts[random.IntN(len(parts))]
			}
			names = append(names, name)
			if random.IntN(3) > 0 {
				z.expected = append(z.expected, name)
			}
		}
		slices.Sort(z.expected)
		for _, name := range names {
			claimed = append(claimed, z.claim(name))
		}
		for i, file := range claimed {
			for j, other := range claimed {
				if i != j && strings.HasPrefix(other+"/", file+"/") {
					t.Fatalf("seed %d: %q became %q", seed, names, claimed)
				}
			}
		}
	}
}
