package recovery

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// versionChange returns the change of one row of the key "k": "c2" makes version 2 current, "o2" makes it an older
// one, and "-" deletes the row. Version 0 is the null version, which "n" after a current one covers. Version 1 has
// the manifest "x". A "t" at the end marks a row that was changed. "p1" is the progress of a copy, and "r1" retires the slot.
func versionChange(t *testing.T, word string) meta.Put {
	slot := slotOf(firstBucket)
	word, deleted := strings.CutPrefix(word, "-")
	id := row.VersionID{word[1]}
	m := &row.Object{Format: row.Format, Version: id[:], NullVersion: word[1] == '0'}
	if strings.HasSuffix(word, "n") {
		m.NullAt = new(row.VersionID{'0'})[:]
	}
	if strings.HasSuffix(word, "t") {
		m.Owner = "t"
	}
	if word[1] == '1' {
		m.Manifest = id[:]
	}
	keys := map[byte][]byte{'c': slot.Object("k"), 'o': slot.OldObject("k", id), 'x': slot.Manifest(id[:]), 'p': slot.Copy(1), 'r': slot.Retired(1)}
	put := meta.Put{Key: keys[word[0]]}
	if !deleted {
		var err error
		put.Value, err = row.Encode(m)
		must(t, err)
	}
	return put
}

// recoverVersions writes a journal of such words, and returns the versions that it gives, newest first.
func (c *cluster) recoverVersions(words string) (got []string) {
	h, slot := c.objects, slotOf(firstBucket)
	for word := range strings.FieldsSeq(words) {
		switch word {
		case "gap":
			h.putUnjournaled("#1")
		case "checkpoint":
			h.checkpoint()
		default:
			h.apply(versionChange(c.T, word))
		}
	}
	j, err := c.set().Shard(c.Context(), h.shard)
	must(c.T, err)
	must(c.T, (&Findings{}).journalRows(c.Context(), j)(func(r meta.Row) error {
		if r.Key[0] != row.KindObject {
			return nil
		}
		var m row.Object
		err := row.Decode(r.Key, r.Value, &m)
		word := string(m.Version[:1]) + m.Owner
		if m.NullAt != nil {
			word += "n"
		}
		if slices.Equal(r.Key, slot.Object("k")) {
			got = append(got, "c"+word)
		} else if slices.Equal(r.Key, slot.OldObject("k", row.VersionID(m.Version))) {
			got = append(got, "o"+word)
		}
		return err
	}))
	return got
}

func TestAGapKeepsVersionsAndTheirOrder(t *testing.T) {
	for _, test := range []struct{ name, journal, want string }{
		{"from the changes", "c1 gap o2 c3", "c3 o2 o1"},
		{"from the checkpoint", "c1 checkpoint gap o2 c3", "c3 o2 o1"},
		{"in each gap", "c1 gap c3 gap c5", "c5 o3 o1"},
		{"after it was promoted", "o1 c2 -o1 c1 gap c3", "c3 o1"},
		{"the null version", "c0 gap c3n", "c3n o0"},
		{"an older version without a current one", "gap o1 o0", "c1n o0"},
		{"an older version above the current one", "o1 c2 gap o4", "c4 o2 o1"},
		{"a null version that is gone", "gap c3n", "c3"},
		{"changed after the gap displaced it", "c1 gap o1t", "c1t"},
		{"changed after the gap promoted it", "o1 c2 gap c1t", "c1t"},
		{"a null version that was replaced", "c0 gap c3", "c3"},
		{"deleted after the gap", "c1 gap c3 -o1", "c3"},
		{"deleted between two gaps", "c1 gap -o1 gap c3", "c3"},
		{"deleted while it was current", "c2 gap -c2 c3", "c3"},
		{"deleted with its manifest", "c1 gap -x1 c3", "c3"},
		{"deleted above an older one", "o1 c2 gap -o1 c1 c3", "c3"},
		{"above a later current one", "o1 o2 c3 gap -o1 c1", "c1"},
		{"above it in the checkpoint", "o1 o2 c3 checkpoint gap -o1 c1", "c1"},
		{"below a later current one", "o1 o2 o3 c4 gap -o2 c2", "c2 o1"},
		{"above one that was current for a while", "o1 o2 c3 gap -o1 c1 o1 c4", "c4 o1"},
		{"displaced, and above a later current one", "o1 c2 gap c4 -o1 c1", "c1"},
		{"the key is deleted", "o1 c2 gap -c1", ""},
		{"written again after that", "o2 c3 gap -c1 o2 c4", "c4 o2"},
		{"written in a later gap", "c1 gap -c1 gap o2", "c2"},
		{"a copy replays an earlier write", "o2 c3 gap c1 p1", "c2 o1"},
		{"a copy has promoted an older one", "o1 c2 gap c1t p1", "c1t"},
		{"a copy has ended", "p1 o2 c3 checkpoint gap c1", "c1"},
		{"a purge has not reached the older one", "r1 o1 c2 checkpoint gap -c2", "c1"},
		{"a purge has ended", "r1 -r1 o1 c2 gap -c1", ""},
		{"deleted after the gap displaced it", "c1 gap -o1", ""},
		{"deleted likewise, above an older one", "o1 c2 gap gap -o2", "c1"},
		{"a version of the gap is deleted", "c1 gap -o2", "c1"},
		{"a version of the gap is deleted while it is current", "c1 gap c1 -o1", "c1"},
		{"still current", "c1 gap c1", "c1"},
		{"replaced before the gap", "c1 c2 gap c2", "c2"},
	} {
		withCluster(t, test.name, func(c *cluster) {
			if got := c.recoverVersions(test.journal); strings.Join(got, " ") != test.want {
				c.Errorf("%q gives %q, want %q", test.journal, got, test.want)
			}
		})
	}
}

// toggleVersion adds a version to the sorted ones of a key, or deletes it. It returns them, and the changes.
func toggleVersion(live []int, id int) ([]int, []string) {
	i, found := slices.BinarySearch(live, id)
	switch top := len(live) - 1; {
	case !found && top < 0:
		return []int{id}, []string{fmt.Sprint("c", id)}
	case !found && i > top:
		return append(live, id), []string{fmt.Sprint("c", id), fmt.Sprint("o", live[top])}
	case !found:
		return slices.Insert(live, i, id), []string{fmt.Sprint("o", id)}
	case i < top:
		return slices.Delete(live, i, i+1), []string{fmt.Sprint("-o", id)}
	case top == 0:
		return nil, []string{fmt.Sprint("-c", id)}
	default:
		return live[:top], []string{fmt.Sprint("c", live[top-1]), fmt.Sprint("-o", live[top-1])}
	}
}

// No version is lost that exists and can be read, and a change of the current row after the last gap holds.
// So does each delete of an older version that can be read.
func TestRandomHistoriesOfAKeyWithGaps(t *testing.T) {
	for seed := range uint64(300) {
		withCluster(t, fmt.Sprint(seed), func(c *cluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			var live []int
			var words, changes []string
			readable, deletedOlder, currentKnown := map[int]bool{}, map[int]bool{}, false
			for part := range 3 + 2*random.IntN(2) {
				inGap := part%2 == 1
				for range 1 + random.IntN(6) {
					id := 2 + random.IntN(5)
					live, changes = toggleVersion(live, id)
					readable[id], deletedOlder[id] = false, !inGap && changes[0] == fmt.Sprint("-o", id)
					if inGap {
						continue
					}
					words = append(words, changes...)
					for _, word := range changes {
						currentKnown = currentKnown || strings.Contains(word, "c")
						if word[0] != '-' {
							readable[int(word[1]-'0')] = true
						}
					}
				}
				if inGap {
					words, currentKnown = append(words, "gap"), false
				} else if part == 0 && random.IntN(2) == 0 {
					words = append(words, "checkpoint")
				}
			}
			got := c.recoverVersions(strings.Join(words, " "))
			for _, id := range live {
				if readable[id] && !slices.Contains(got, fmt.Sprint("c", id)) && !slices.Contains(got, fmt.Sprint("o", id)) {
					c.Errorf("%q gives %q, without version %d", words, got, id)
				}
			}
			for id, deleted := range deletedOlder {
				if deleted && (slices.Contains(got, fmt.Sprint("c", id)) || slices.Contains(got, fmt.Sprint("o", id))) {
					c.Errorf("%q gives %q, with version %d", words, got, id)
				}
			}
			var current []string
			if len(live) > 0 {
				current = []string{fmt.Sprint("c", live[len(live)-1])}
			}
			if currentKnown && !slices.Equal(got[:min(len(got), 1)], current) {
				c.Errorf("%q gives %q, but the versions are %v", words, got, live)
			}
		})
	}
}

// Only the current version says where the null version is, and when the key is due.
func TestADisplacedVersionLosesWhatOnlyACurrentOneHas(t *testing.T) {
	due := func(m *row.Object) { m.DueNs, m.NullAt = 7, make([]byte, len(row.VersionID{})) }
	before, plain := currentRow(t, "k", 1, 0, due), currentRow(t, "k", 1, 0)
	if old, _ := displaced(before.Key, before.Value, object(currentRow(t, "k", 2, 0))); !slices.Equal(old.Value, plain.Value) {
		t.Errorf("the older version is %v", object(*old))
	}
}
