package rebalance

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

// betterCode is an erasure code that a class has grown into.
type betterCode struct {
	Class string      `json:"class"`
	Now   ashlar.Code `json:"code"`
	Code  ashlar.Code `json:"suggested_code"`
	Disks int         `json:"disks"`
	// HostsSurvived is for Code, and no less than for Now.
	HostsSurvived int `json:"survives_hosts"`
}

// usualCodes are those that are suggested, the best first. Those wider than 8+4 must survive a host.
var usualCodes = []ashlar.Code{{K: 16, M: 4}, {K: 12, M: 4}, {K: 8, M: 4}, {K: 4, M: 2}}

// betterCodes finds for each class a code that needs no more space and survives no less, and is
// better in one of the two. It must fit without the largest host, or with a disk to spare if there is only one.
func betterCodes(m *topology.Map) (all []betterCode) {
	for _, class := range m.Classes() {
		hosts, zones, disks := map[string]int{}, map[string]int{}, 0
		for _, d := range m.Disks {
			if h := m.Host(d.Host); h != nil && h.State != topology.HostOut && d.State != topology.DiskOut && !d.Drain && class.Medium.Accepts(d.Medium) {
				hosts[h.Name]++
				zones[h.Zone]++
				disks++
			}
		}
		now, spare := class.Large, 1
		if len(hosts) > 1 {
			spare = slices.Max(slices.Collect(maps.Values(hosts)))
		}
		if now.K == 1 && class.Name != topology.Standard { // copies are chosen for their speed
			continue
		}
		for _, code := range usualCodes {
			space, spaceNow := code.Pieces()*int(now.K), now.Pieces()*int(code.K)
			survived := domainsSurvived(code, hosts)
			if disks-spare >= code.Pieces() && (code.K <= 8 || survived > 0) && space <= spaceNow && code.M >= now.M && (space < spaceNow || code.M > now.M) &&
				survived >= domainsSurvived(now, hosts) && domainsSurvived(code, zones) >= domainsSurvived(now, zones) {
				all = append(all, betterCode{class.Name, now, code, disks, survived})
				break
			}
		}
	}
	return all
}

// domainsSurvived is how many hosts or zones a stripe can lose whose pieces are spread evenly
// over them. Disks has the number of disks of each.
func domainsSurvived(code ashlar.Code, disks map[string]int) (lost int) {
	sizes := slices.Sorted(maps.Values(disks))
	pieces, left := make([]int, len(sizes)), code.Pieces()
	for i, size := range sizes {
		pieces[i] = min(size, left/(len(sizes)-i))
		left -= pieces[i]
	}
	parity := int(code.M)
	for _, n := range slices.Backward(pieces) {
		parity -= n
		if parity < 0 {
			break
		}
		lost++
	}
	return lost
}

func renderBetterCodes(out io.Writer, all []betterCode) {
	overhead := func(c ashlar.Code) float64 { return float64(c.Pieces()) / float64(c.K) }
	for _, b := range all {
		survives := ui.Count(int(b.Code.M), "disk")
		if b.HostsSurvived > 0 {
			survives += " or " + ui.Count(b.HostsSurvived, "host")
		}
		fmt.Fprintf(out, "  Class %s has outgrown %v (%.2f bytes for each byte, survives %s). Its %d disks allow %v (%.2f bytes, %s):\n"+
			"    ashlar class set %s --code %v\n", b.Class, b.Now, overhead(b.Now), ui.Count(int(b.Now.M), "disk"),
			b.Disks, b.Code, overhead(b.Code), survives, b.Class, b.Code)
	}
}
