package health

import (
	"fmt"
	"math/bits"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"ashlar"
	"ashlar/placement/topology"
)

// The figure is compared with the loss of every choice of drives.
func TestDisksOnOneDriveCountAsOne(t *testing.T) {
	const drivesPerKernel, kernels = 3, 3
	rapid.Check(t, func(t *rapid.T) {
		m, f := cluster(t, 1, 3, 2, ashlar.Code{K: 2, M: 2}), facts("p2")
		m.Groups, m.Settings.GroupBits = m.Groups[:4], 2
		diskOn, stateOn := make([]int, len(m.Disks)), map[ashlar.HostID]int{}
		for i, h := range m.Hosts {
			kernel := rapid.IntRange(0, kernels-1).Draw(t, "kernel")
			draw := func(label string, last int) (int, topology.Drives) {
				n := rapid.IntRange(0, last).Draw(t, label)
				if n == drivesPerKernel { // a system drive without a disk
					return kernels * drivesPerKernel, "system"
				}
				return kernel*drivesPerKernel + n, topology.DrivesNamed(fmt.Sprint("sd", n))
			}
			s := Service{Role: "storage", Name: h.Name, Kernel: fmt.Sprint(kernel)}
			stateOn[h.ID], s.StateDrives = draw("state", drivesPerKernel)
			f.Services = append(f.Services, s)
			for _, n := range []topology.DiskNum{topology.DiskNum(2 * i), topology.DiskNum(2*i + 1)} {
				var d DiskFacts
				diskOn[n], d.Drive.Below = draw("disk", drivesPerKernel-1)
				f.Disks[n] = d
			}
		}
		used, want, wantOfPieces := uint(0), 2, 2
		for _, drive := range diskOn {
			used |= 1 << drive
		}
		for lost := used; lost > 0; lost = (lost - 1) & used {
			for _, g := range m.Groups {
				if n := countIf(g.Disks[:4], func(n topology.DiskNum) bool { return lost>>diskOn[n]&1 == 1 }); n > 2 {
					wantOfPieces = min(wantOfPieces, bits.OnesCount(lost)-1)
				}
			}
			if n := countIf(m.Hosts, func(h topology.Host) bool { return lost>>stateOn[h.ID]&1 == 1 }); n > 1 {
				want = min(want, bits.OnesCount(lost)-1)
			}
		}
		want = min(want, wantOfPieces)
		st := Judge(m, f)
		if st.Reads.Disks != want || st.Classes[0].Reads.Disks != want || st.PiecesSurviveDisks != wantOfPieces ||
			st.raises(DisksShareDrive) != (wantOfPieces < 2) || st.Verdict != Healthy {
			t.Fatalf("want %d drives, and %d for the pieces: %+v", want, wantOfPieces, st)
		}
		if whole := st.Classes[0].WholeSurvivesDrives; whole != nil && *whole != wantOfPieces || whole == nil && wantOfPieces < 2 {
			t.Fatalf("with nothing missing, the class survives %v", whole)
		}
	})
}

func countIf[T any](all []T, holds func(T) bool) (n int) {
	for _, v := range all {
		n += one(holds(v))
	}
	return n
}

func TestContainersOnOneKernelAndVolume(t *testing.T) {
	m, f := cluster(t, 1, 3, 1, ashlar.Code{K: 1, M: 2}), facts("p2")
	for i, h := range m.Hosts { // different names do not separate them
		f.Services = append(f.Services, Service{Role: "storage", Name: h.Name, Machine: h.Name, Kernel: "k", StateDrives: "sda"})
		f.Disks[topology.DiskNum(i)] = DiskFacts{Drive: Drive{Below: "sda", SharesStateVolume: true}}
	}
	st := Judge(m, f)
	text := string(rendered(t, st))
	if st.Reads != (Survival{}) || st.Writes != (Survival{}) || st.Verdict != Healthy || !st.NeedsOperator() ||
		!strings.Contains(text, "! HOSTS_SHARE_MACHINE  b1, b2, b3 run on one kernel") ||
		!strings.Contains(text, "! DISKS_SHARE_DRIVE  b1/d01, b2/d01, b3/d01 are on one drive (sda)") {
		t.Error(text)
	}
}

func TestRebuiltPiecesCountOnceTheyAreVerified(t *testing.T) {
	m := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2})
	for positions, want := range []int{2, 1, 0, 0} {
		// As after a rebuild that was spread over all disks.
		f, groups := facts("p2"), map[topology.DiskNum][]int{}
		for i, g := range m.Groups {
			for _, n := range g.Disks[:positions] {
				groups[n] = append(groups[n], i)
			}
		}
		for n, of := range groups {
			f.Disks[n] = DiskFacts{Scrub: DiskScrub{Verifying: true, Unverified: m.GroupSetOf(of...), Percent: 40}}
		}
		st := Judge(m, f)
		text, pending := string(rendered(t, st)), positions > 0
		if st.Reads.Disks != want || st.Classes[0].Reads.Disks != want || st.Verdict != []Verdict{Healthy, Repairing}[one(pending)] ||
			strings.Contains(text, ", until the rebuild is verified\n") != pending || strings.Contains(text, ": 40 %\n") != pending {
			t.Errorf("%d unverified pieces in each stripe:\n%s", positions, text)
		}
	}
}
