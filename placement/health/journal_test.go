package health

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// healthy returns a cluster of three zones with two hosts of four disks each, in which nothing is missing.
func healthy(t *testing.T) (*topology.Map, Facts) {
	return cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
}

func raised(st Status, code string) (all []Code) {
	for _, c := range st.Codes {
		if c.Code == code {
			all = append(all, c)
		}
	}
	return all
}

func TestTheJournalsOfAllShards(t *testing.T) {
	done := Journal{State: JournalComplete}
	for name, c := range map[string]struct {
		shards       []Journal
		want         Journals
		line, behind string
	}{
		"at the limit": {
			[]Journal{{State: JournalComplete, Lag: JournalLagMax}, done}, Journals{Complete: 2, Lag: JournalLagMax},
			"all metadata is on the data disks, lag 5.0 s", "",
		},
		"every state": {
			[]Journal{done, {State: JournalStarting}, {State: JournalUnconfirmed}, {}},
			Journals{Complete: 1, Starting: 1, Unconfirmed: 1, Unknown: 1},
			"1 of 4 metadata shards on the data disks, lag 0.0 s; 1 writing a checkpoint; 1 not confirmed by the disks; 1 not reported", "",
		},
		"behind": {
			[]Journal{{State: JournalUnconfirmed, Lag: 6100 * time.Millisecond}}, Journals{Unconfirmed: 1, Behind: 1, Lag: 6100 * time.Millisecond},
			"0 of 1 metadata shard on the data disks, lag 6.1 s; 1 not confirmed by the disks", "The journal of 1 metadata shard on the data disks is up to 6s behind.",
		},
		"no checkpoint": {
			[]Journal{{State: JournalStarting, Lag: JournalLagMax, Error: "full"}, done}, Journals{Complete: 1, Starting: 1, Behind: 1, Lag: JournalLagMax, Cause: "full"},
			"1 of 2 metadata shards on the data disks, lag 5.0 s; 1 writing a checkpoint", "The journal of 1 metadata shard on the data disks cannot write a checkpoint: full.",
		},
	} {
		m, f := healthy(t)
		f.Journals = c.shards
		st, behind := Judge(m, f), ""
		for _, code := range raised(st, JournalBehind) {
			behind += code.Summary
		}
		if st.Journal == nil || *st.Journal != c.want || st.Journal.String() != c.line || behind != c.behind {
			t.Errorf("%s: %#v\n%v\n%s", name, st.Journal, st.Journal, behind)
		}
	}
	if sum := journals(make([]Journal, 2)); sum != nil {
		t.Errorf("no shard reports a journal: %#v", sum)
	}
}
