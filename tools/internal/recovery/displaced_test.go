package recovery

import (
	"slices"
	"strings"
	"testing"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

func TestAGapKeepsVersionsAndTheirOrder(t *testing.T) {
	slot := slotOf(firstBucket)
	// A word writes one row of the key "k": "c2" makes version 2 current, "o2" makes it an older one, and "-"
	// deletes the row. Version 0 is the null version, which "n" after a current one covers. Version 1 has the manifest "x".
	// A "t" at the end marks a row that was changed.
	change := func(word string) meta.Put {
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
		put := meta.Put{Key: map[byte][]byte{'c': slot.Object("k"), 'o': slot.OldObject("k", id), 'x': slot.Manifest(id[:])}[word[0]]}
		if !deleted {
			var err error
			put.Value, err = row.Encode(m)
			must(t, err)
		}
		return put
	}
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
		{"still current", "c1 gap c1", "c1"},
		{"replaced before the gap", "c1 c2 gap c2", "c2"},
	} {
		withCluster(t, test.name, func(c *cluster) {
			h := c.objects
			for word := range strings.FieldsSeq(test.journal) {
				switch word {
				case "gap":
					h.putUnjournaled("#1")
				case "checkpoint":
					h.checkpoint()
				default:
					h.apply(change(word))
				}
			}
			j, err := c.set().Shard(c.Context(), h.shard)
			must(c.T, err)
			var got []string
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
			if strings.Join(got, " ") != test.want {
				c.Errorf("%q gives %q, want %q", test.journal, got, test.want)
			}
		})
	}
}
