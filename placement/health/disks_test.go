package health

import (
	"fmt"
	"strings"
	"testing"

	"ashlar/placement/topology"
)

// addDisk adds a disk of the first host that no placement group has.
func addDisk(m *topology.Map, f *Facts, d topology.Disk, facts DiskFacts) {
	d.Host, d.Name, d.Bytes = 1, fmt.Sprint("b1/x", len(m.Disks)), 4<<30
	f.Disks[topology.DiskNum(len(m.Disks))] = facts
	m.Disks = append(m.Disks, d)
}

func TestEightDisksAreNamedAndTheRestCounted(t *testing.T) {
	for name, c := range map[string]struct {
		code string
		note bool
		add  func(m *topology.Map, f *Facts, n topology.DiskNum)
	}{
		"full": {DiskFull, false, func(m *topology.Map, f *Facts, n topology.DiskNum) {
			m.Disks[n].Bytes, f.Disks[n] = 100<<30, DiskFacts{UsedBytes: fullPercent << 30}
		}},
		"failed":   {DiskFailed, false, func(m *topology.Map, _ *Facts, n topology.DiskNum) { m.Disks[n].State = topology.DiskFailed }},
		"draining": {DiskDraining, true, func(m *topology.Map, _ *Facts, n topology.DiskNum) { m.Disks[n].Drain = true }},
		"rebuilt": {DiskReplace, true, func(m *topology.Map, f *Facts, _ topology.DiskNum) {
			addDisk(m, f, topology.Disk{State: topology.DiskOut}, DiskFacts{})
		}},
		"emptied": {DiskReplace, true, func(m *topology.Map, f *Facts, _ topology.DiskNum) {
			addDisk(m, f, topology.Disk{Drain: true}, DiskFacts{Displaced: Displaced{Known: true}})
		}},
		"refused": {DeviceRefused, false, func(_ *topology.Map, f *Facts, _ topology.DiskNum) {
			f.UnusedDevices = append(f.UnusedDevices, Device{"b1", "/dev/sdx: it has a file system."})
		}},
	} {
		m, f := healthy(t)
		for n := 1; n <= perCodeMax+2; n++ {
			c.add(m, &f, topology.DiskNum(n))
			codes := raised(Judge(m, f), c.code)
			if len(codes) != min(n, perCodeMax+1) {
				t.Fatalf("%d %s: %+v", n, name, codes)
			}
			if all := raised(WalkMap(m).WithAllSubjects(Judge(m, f), f), c.code); len(all) != n {
				t.Fatalf("%d %s, unabridged: %+v", n, name, all)
			}
			for i, code := range codes {
				if counts := strings.HasPrefix(code.Summary, fmt.Sprintf("… and %d ", n-perCodeMax)); counts != (i == perCodeMax) || code.Note != c.note {
					t.Errorf("%d %s, line %d: %+v", n, name, i, code)
				}
			}
		}
	}
}

func TestAHostIsNotCalledRebuiltWhileStripesAreUnreadable(t *testing.T) {
	for unreadable, want := range []string{"its pieces were rebuilt elsewhere", "may have left out data that cannot be read"} {
		m, f := healthy(t)
		m.Hosts = append(m.Hosts, topology.Host{ID: 99, Name: "gone", Zone: m.Hosts[0].Zone, State: topology.HostOut})
		f.Unreadable = uint64(unreadable)
		if got := raised(Judge(m, f), HostOut); len(got) != 1 || !strings.Contains(got[0].Summary, want) {
			t.Errorf("with %d unreadable stripes: %+v", unreadable, got)
		}
	}
}

func TestWhatIsSaidOfADisk(t *testing.T) {
	spare := func(d topology.Disk, facts DiskFacts) func(*topology.Map, *Facts) {
		return func(m *topology.Map, f *Facts) { addDisk(m, f, d, facts) }
	}
	rebuilt := func(edit func(*Facts)) func(*topology.Map, *Facts) {
		return func(m *topology.Map, f *Facts) {
			addDisk(m, f, topology.Disk{State: topology.DiskOut}, DiskFacts{Reason: "EIO", Drive: Drive{Slot: "7", Serial: "ZL2"}})
			edit(f)
		}
	}
	const pulled = "b1/x24 (serial ZL2, host b1, drive bay 7): EIO. Its data was rebuilt elsewhere"
	const ended = "b1/x24 (serial ZL2, host b1, drive bay 7): EIO. Its rebuild has ended, but may have left out data that cannot be read"
	for name, c := range map[string]struct {
		edit                func(*topology.Map, *Facts)
		code, summary, next string // of next, a part
		note                bool
	}{
		"safe to pull":       {rebuilt(func(*Facts) {}), DiskReplace, pulled + "; safe to pull.", "ashlar disk replace b1/x24", true},
		"a pending check":    {rebuilt(func(f *Facts) { f.Check.Pending = true }), DiskReplace, pulled + ". Do not pull it yet: the data check has not ended.", "the data check", true},
		"an outdated map":    {rebuilt(func(f *Facts) { f.Outdated = true }), DiskReplace, ended + ". Do not pull it yet: the cluster map is outdated.", "ashlar recover", true},
		"stripes at risk":    {rebuilt(func(f *Facts) { f.Check.Pending, f.RepairSurvives = true, &Survival{} }), DiskReplace, pulled + ". Do not pull it yet: there are stripes that lack pieces.", "repaired", true},
		"unreadable stripes": {rebuilt(func(f *Facts) { f.Unreadable = 1 }), DiskReplace, ended + ". Do not pull it yet: there are stripes that lack pieces.", "", true},
		"not checked yet":    {spare(topology.Disk{Drain: true}, DiskFacts{}), DiskDraining, "b1/x24 is being emptied: its host is still checking whether it has the only copy of any piece.", "empty", true},
		"the only copy":      {spare(topology.Disk{Drain: true}, DiskFacts{Displaced: Displaced{Known: true, Bytes: 512}}), DiskDraining, "b1/x24 is being emptied: " + Size(512) + " of pieces exist only on it.", "empty", true},
		"new":                {spare(topology.Disk{}, DiskFacts{}), DiskUnused, "1 disk holds nothing: new, or replaced by other disks. A plan gives it a share.", "ashlar plan", true},
		"unknown contents":   {spare(topology.Disk{}, DiskFacts{UsedBytes: 1}), DiskUnused, "1 disk is in no placement group, but may have the only copy of some pieces: b1/x24.", "keep", true},
		"of another medium": {func(m *topology.Map, f *Facts) {
			table := m.Table(0)
			table.Medium = topology.MediumHDD
			m.Tables = []topology.Table{table}
			addDisk(m, f, topology.Disk{Medium: topology.MediumSSD}, DiskFacts{})
		}, DiskUnused, "No storage class uses the medium of 1 disk.", "ashlar class create", true},
		"refused": {func(_ *topology.Map, f *Facts) { f.UnusedDevices = []Device{{"b2", "/dev/sdx: it has a file system."}} },
			DeviceRefused, "b2 does not use /dev/sdx: it has a file system.", "ashlar disk list --all on b2", false},
		"without a free segment": {func(m *topology.Map, f *Facts) {
			roomy(m, f, func(n int) uint32 { return uint32(min(n, 1)) * 100 })
		}, DiskFull, "b1/d01 is full: it accepts no more pieces (0 % of its bytes are in use).", makeRoom, false},
		"no disk for another rebuild": {func(m *topology.Map, f *Facts) {
			m.Groups, m.Settings.GroupBits, f.Moves.NoDisk = m.Groups[:1], 0, "none is free"
			m.Groups[0].Disks, m.Disks[0].State = []topology.DiskNum{0, 8, 16, 4, 12, 20}, topology.DiskFailed
		}, DiskFailed, "b1/d01: its daemon fenced it. 1 group has one piece fewer until it is back or its data is rebuilt.", "ashlar disk replace b1/d01", false},
		"another owner": {func(m *topology.Map, f *Facts) {
			m.Groups, m.Settings.GroupBits, f.Disks[0] = m.Groups[:1], 0, DiskFacts{Reason: "another owner claimed the disk"}
			m.Groups[0].Disks, m.Disks[0].State = []topology.DiskNum{0, 8, 16, 4, 12, 20}, topology.DiskFailed
		}, DiskFailed, "b1/d01: another owner claimed the disk. 1 group has one piece fewer until it is back or its data is rebuilt.", "journalctl", false},
		"absent": {func(m *topology.Map, f *Facts) {
			addDisk(m, f, topology.Disk{State: topology.DiskFailed}, DiskFacts{Absent: true, Reason: "gone"})
			m.Groups, m.Shards = nil, nil
		}, DiskFailed, "b1/x24: gone. If daemon.toml no longer names it, add it to disks there, and restart the daemon.", "if daemon.toml is an older copy", false},
		"a lost target": {func(m *topology.Map, f *Facts) {
			addDisk(m, f, topology.Disk{State: topology.DiskOut}, DiskFacts{})
			m.Groups[0].Fills = []topology.Fill{{From: 0, Gap: true}}
		}, DiskFailed, "b1/x24: its daemon fenced it. What it may have received during a move is being rebuilt.", "ashlar disk replace b1/x24", false},
		"replaced": {func(m *topology.Map, f *Facts) {
			addDisk(m, f, topology.Disk{State: topology.DiskOut}, DiskFacts{Absent: true})
			m.Disks[24].Host, m.Groups[0].Fills = 0, []topology.Fill{{From: 24}}
		}, DiskFailed, "b1/x24: its daemon fenced it. Its data for 1 group is being rebuilt on other disks.", "wait until the rebuild is done", false},
	} {
		m, f := healthy(t)
		c.edit(m, &f)
		if got := raised(Judge(m, f), c.code); len(got) != 1 || got[0].Summary != c.summary || !strings.Contains(got[0].Next, c.next) || got[0].Note != c.note {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestANoticeDoesNotHideTheWarningAboutANamesake(t *testing.T) {
	m, f := healthy(t)
	addDisk(m, &f, topology.Disk{}, DiskFacts{UsedBytes: 1})
	addDisk(m, &f, topology.Disk{}, DiskFacts{})
	m.Disks[len(m.Disks)-1].Name = m.Disks[0].Name
	st := Judge(m, f)
	got := raised(st, DiskUnused)
	if len(got) != 2 || got[0].Note || !strings.Contains(got[1].Summary, "only copy") || !strings.Contains(st.Next(), "ashlar disk drain b1/d01") {
		t.Errorf("%+v, next %q", got, st.Next())
	}
}

func TestAFullThinPoolNeedsNoOtherDrive(t *testing.T) {
	for _, noDisk := range []string{"", "none is free"} {
		for _, state := range []topology.DiskState{topology.DiskFailed, topology.DiskOut} {
			m, f := healthy(t)
			m.Disks[0].State, f.Disks[0], f.Moves.NoDisk = state, DiskFacts{Reason: NoSpaceBelow}, noDisk
			if failed := raised(Judge(m, f), DiskFailed); len(failed) != 1 || !strings.HasPrefix(failed[0].Next, "free space in the pool") {
				t.Errorf("%v, %q: %+v", state, noDisk, failed)
			}
		}
	}
}

func TestAnOlderCopyOfADirectoryHasItsOwnRemedy(t *testing.T) {
	for _, c := range []struct {
		host, copyOf string
		same         bool // as the failed disk
	}{{"b1", "b1/d01", true}, {"b1", "b1/d011", false}, {"b1", "b1/d02", false}, {"b2", "b1/d01", false}} {
		for _, noDisk := range []string{"", "none is free"} {
			for _, state := range []topology.DiskState{topology.DiskFailed, topology.DiskOut} {
				m, f := healthy(t)
				m.Disks[0].State, f.Disks[0], f.Moves.NoDisk = state, DiskFacts{Absent: true}, noDisk
				f.UnusedDevices = []Device{{c.host, "/d1: " + OlderCopyOf + c.copyOf + ": mount another"}}
				st := Judge(m, f)
				failed, rejected := raised(st, DiskFailed), raised(st, DeviceRefused)
				if len(failed) != 1 || len(rejected) != 1 {
					t.Fatalf("%+v, %v: %+v", c, state, st.Codes)
				}
				if !strings.HasPrefix(rejected[0].Next, "on "+c.host+", mount the directory that was in use last") {
					t.Errorf("%+v, %v: %+v", c, state, rejected[0])
				}
				if (st.Next() == rejected[0].Next) != c.same || strings.Contains(failed[0].Summary, "daemon.toml") == c.same {
					t.Errorf("%+v, %v, %q: %+v; next: %s", c, state, noDisk, failed[0], st.Next())
				}
			}
		}
	}
}

func TestAWaitingShardIsOfferedTheNewerCopyBeforeARollback(t *testing.T) {
	olderCopy := problem{useNewerCopy("b1"), func(_ *topology.Map, f *Facts) { f.UnusedDevices = []Device{{"b1", OlderCopyOf + "b1/d01:"}} }}
	first, _, offered := strings.Cut(nextWith(t, olderCopy, waitingShard), "accept-rollback")
	if !offered || !strings.Contains(first, olderCopy.remedy) {
		t.Errorf("the next step begins with %q", first)
	}
}

func TestUnreadableGroupsNameTheirCause(t *testing.T) {
	const (
		offline  = "1 group cannot be read: fewer than k of their disks respond."
		unproven = " may be unreadable: some of their disks were set back or replace a lost disk, and it is not known yet which pieces they lack."
	)
	// Each letter is a position of a 4+2 group: whole, failed, set back, with a gap, or with a source that has failed.
	for groups, want := range map[string]string{
		"wwwwfs":        "",
		"wwwfff":        offline,
		"wwwffm":        offline,
		"wwsfff":        offline,
		"wwwsss":        "Some data in 1 group" + unproven,
		"wwwggg":        "Some data in 1 group" + unproven,
		"wwwffg":        "Some data in 1 group" + unproven,
		"wwwsgm wwwffs": "Some data in 2 groups" + unproven,
		"wwwfff wwwsss": offline + " Some data in 1 more" + unproven,
	} {
		m, f := healthy(t)
		m.Groups = nil
		const liveSource, failedSource = 22, 23
		m.Disks[failedSource].State = topology.DiskFailed
		for n, positions := range strings.Fields(groups) {
			var g topology.Group
			for i, kind := range positions {
				disk := topology.DiskNum(6*n + i)
				g.Disks = append(g.Disks, disk)
				switch kind {
				case 'f':
					m.Disks[disk].State = topology.DiskFailed
				case 's':
					m.Disks[disk].Doubt = 9
				case 'g':
					g.Fills = append(g.Fills, topology.Fill{Position: uint8(i), From: liveSource, Gap: true})
				case 'm':
					g.Fills = append(g.Fills, topology.Fill{Position: uint8(i), From: failedSource})
				}
			}
			m.Groups = append(m.Groups, g)
		}
		m.Settings.GroupBits = uint8(len(m.Groups) - 1)
		var got Code
		if codes := raised(Judge(m, f), GroupsUnreadable); len(codes) > 0 {
			got = codes[0]
		}
		if waits := strings.HasPrefix(want, "Some"); got.Summary != want || strings.HasPrefix(got.Next, "wait") != waits {
			t.Errorf("%s: %+v", groups, got)
		}
	}
}
