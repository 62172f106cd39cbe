//go:build integration

package snapshots

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// parts is a set of a server's persistent parts.
type parts uint8

const (
	index parts = 1 << iota
	metadata
	placementDir
	configuration
	device
	allParts = device<<1 - 1
)

func (p parts) has(all parts) bool { return p&all == all }

func (p parts) String() string {
	return setString(uint8(p), "index", "meta", "placement", "config", "device")
}

// changes is a set of changes to the cluster.
type changes uint8

const (
	replaceDisks changes = 1 << iota
	addShards
	rotateKey
	allChanges = rotateKey<<1 - 1
)

func (c changes) String() string {
	if c == 0 {
		return "-"
	}
	return setString(uint8(c), "disks", "shards", "key")
}

func setString(set uint8, names ...string) string {
	var members []string
	for i, name := range names {
		if set&(1<<i) != 0 {
			members = append(members, name)
		}
	}
	return strings.Join(members, "+")
}

// restoreCase is one combination of the campaign.
type restoreCase struct {
	number         int
	restored, size int  // so many of so many servers are restored
	running        bool // the image is of paused processes, not of stopped ones
	parts          parts
}

func (c restoreCase) String() string {
	image := "stopped"
	if c.running {
		image = "running"
	}
	return fmt.Sprintf("%dof%d-%s-%s", c.restored, c.size, image, c.parts)
}

func allCases() (all []restoreCase) {
	for _, scope := range [][2]int{{1, 1}, {1, 3}, {2, 3}, {3, 3}} {
		for _, running := range []bool{true, false} {
			for p := index; p <= allParts; p++ {
				all = append(all, restoreCase{len(all) + 1, scope[0], scope[1], running, p})
			}
		}
	}
	return all
}

// drawChanges returns what changes between image and restore. The cases alternate, so half of them
// have changes, and the next seed has them in the other half.
func (c restoreCase) drawChanges(seed uint64, random *rand.Rand) changes {
	if (uint64(c.number)+seed)%2 == 0 {
		return 0
	}
	drawn := 1 + changes(random.IntN(int(allChanges)))
	if c.parts.has(configuration) && drawn == addShards { // which leaves the configuration as it is
		drawn |= replaceDisks
	}
	return drawn
}

// selectCases takes a list of numbers, ranges, patterns of names, "all", or "any:N" for N cases that the seed draws.
func selectCases(list string) ([]restoreCase, error) {
	var selected []restoreCase
	for term := range strings.SplitSeq(list, ",") {
		matching := slices.DeleteFunc(allCases(), func(c restoreCase) bool { return !c.matches(term) })
		if n, err := strconv.Atoi(strings.TrimPrefix(term, "any:")); err == nil && n > 0 && strings.HasPrefix(term, "any:") {
			matching = drawCases(n)
		}
		if len(matching) == 0 {
			return nil, fmt.Errorf("no case matches %q: want all, a number, a range such as 1-31, or a name such as '2of3-running-*'", term)
		}
		for _, c := range matching {
			if !slices.Contains(selected, c) {
				selected = append(selected, c)
			}
		}
	}
	return selected, nil
}

func drawCases(n int) []restoreCase {
	all := allCases()
	rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(n, len(all))]
}

func (c restoreCase) matches(term string) bool {
	from, to, isRange := strings.Cut(term, "-")
	if !isRange {
		to = from
	}
	first, errFirst := strconv.Atoi(from)
	last, errLast := strconv.Atoi(to)
	if errFirst == nil && errLast == nil {
		return first <= c.number && c.number <= last
	}
	named, _ := path.Match(term, c.String()) // a malformed pattern matches nothing
	return named || term == "all"
}

func TestSelectCases(t *testing.T) {
	for list, want := range map[string]int{
		"all": 248, "any:40": 40, "7": 1, "1-31,20-40": 40, "2of3-*": 62, "*-stopped-index": 4, "1of1-running-index+meta,3": 1, "249": 0, "1,nothing": 0,
	} {
		if got, err := selectCases(list); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%s selects %d cases, want %d; error: %v", list, len(got), want, err)
		}
	}
}

func TestHalfOfTheCasesChangeTheCluster(t *testing.T) {
	random, changing := rand.New(rand.NewPCG(1, 1)), 0
	for _, c := range allCases() {
		first, second := c.drawChanges(1, random) != 0, c.drawChanges(2, random) != 0
		if first == second {
			t.Errorf("%s changes the cluster with both seeds or with none", c)
		}
		if first {
			changing++
		}
	}
	if changing != len(allCases())/2 {
		t.Errorf("%d cases change the cluster", changing)
	}
}
