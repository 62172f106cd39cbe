package recovery

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The writes of a version before and after its rewrite.
const originalWrite, copiedWrite ashlar.WriteID = 1, 2

// withWrite returns an object row with one byte of content.
func withWrite(t *testing.T, r meta.Row, write ashlar.WriteID, sums string) meta.Put {
	m, copies := object(r), ashlar.Code{K: 1, M: 2}
	m.Bytes, m.Extents = 1, row.FromExtents([]ashlar.Extent{{Write: write, Bytes: 1, StripeBytes: 1024, Large: copies, Small: copies}})
	m.Extents.PartSums = []byte(sums)
	value, err := row.Encode(m)
	must(t, err)
	return meta.Put{Key: r.Key, Value: value}
}

// rewrite gives the object "a" the pieces of a write.
func (h *history) rewrite(write ashlar.WriteID, sums string) *history {
	return h.apply(withWrite(h.c.T, h.rows[string(slotOf(firstBucket).Object("a"))], write, sums))
}

func (c *cluster) writeAt(shard ashlar.ShardID, key []byte) ashlar.WriteID {
	r, err := c.Get(c.Context(), shard, key)
	must(c.T, err)
	return ashlar.WriteID(object(r).Extents.Write[0])
}

// divergeInRewrite gives a version of both histories another write in the own one.
func (c *cluster) divergeInRewrite(sums string) {
	forgotten := c.objects.put("a").rewrite(originalWrite, "")
	own := forgotten.snapshot()
	forgotten.put("b")
	own.lead().rewrite(copiedWrite, sums).replicaOn(1)
}

func TestAVersionTakesOtherPiecesOnlyIfItsOwnAreFreed(t *testing.T) {
	copied := []ashlar.WriteID{copiedWrite}
	for name, test := range map[string]struct {
		onDisks []ashlar.WriteID
		// silent begins the calls that fail, and sums are those of the own history's content.
		silent, sums string
		want         ashlar.WriteID
	}{
		"they are freed":             {onDisks: copied, want: copiedWrite},
		"and one host is silent":     {onDisks: copied, silent: "has pieces h1", want: copiedWrite},
		"all hosts are silent":       {onDisks: copied, silent: "has pieces", want: originalWrite},
		"the other content differs":  {onDisks: copied, sums: "sums", want: originalWrite},
		"the other pieces are freed": {onDisks: []ashlar.WriteID{originalWrite}, want: originalWrite},
		"none are freed":             {onDisks: []ashlar.WriteID{originalWrite, copiedWrite}, want: originalWrite},
		"all are freed":              {want: originalWrite},
	} {
		withCluster(t, name, func(c *cluster) {
			c.divergeInRewrite(test.sums)
			c.writes = test.onDisks
			if test.silent != "" {
				c.on(test.silent, func() error { return errInjected })
			}
			c.mustRun(command{accept: true})
			if got := c.writeAt(1, slotOf(firstBucket).Object("a")); got != test.want {
				c.Errorf("the version has write %d, want %d", got, test.want)
			}
		})
	}
	withCluster(t, "no disk says that they are freed", func(c *cluster) {
		c.divergeInRewrite("")
		c.writes = []ashlar.WriteID{originalWrite, copiedWrite}
		c.before = func(call string) error {
			if strings.HasPrefix(call, "has pieces") && strings.HasSuffix(call, fmt.Sprint(" ", originalWrite)) {
				return errInjected
			}
			return nil
		}
		c.mustRun(command{accept: true})
		if c.writeAt(1, slotOf(firstBucket).Object("a")) != originalWrite {
			c.Error("the version has given up its pieces")
		}
	})
	withCluster(t, "the run is interrupted", func(c *cluster) {
		c.divergeInRewrite("")
		c.writes = copied
		c.failAfter("has pieces", "commit")
		c.mustFail(command{accept: true}, errInjected.Error())
		c.mustRun(command{accept: true})
		if c.writeAt(1, slotOf(firstBucket).Object("a")) != copiedWrite {
			c.Error("the version has its freed pieces")
		}
	})
}

// rewriteTagged gives the served rows with tags the pieces of a rewrite, and frees those that they had.
func (c *cluster) rewriteTagged() {
	c.writes = []ashlar.WriteID{copiedWrite}
	c.eachVersionOfTags(func(shard ashlar.ShardID, r meta.Row) {
		if len(object(r).GetAttributes().GetTags()) > 0 {
			txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{withWrite(c.T, r, copiedWrite, "")}}
			must(c.T, c.Commit(c.Context(), shard, txn))
		}
	})
}

func isVersionOfTags(key []byte) bool {
	name, _, _ := row.UserKey(key)
	return key[0] == row.KindObject && name == "tags"
}

func (c *cluster) eachVersionOfTags(fn func(ashlar.ShardID, meta.Row)) {
	for shard := range ashlar.ShardID(len(c.m.Shards)) {
		for r, err := range meta.Shard(c, shard).Rows(c.Context(), meta.ScanRequest{Start: []byte{row.KindObject}, End: []byte{row.KindObject + 1}}) {
			must(c.T, err)
			if isVersionOfTags(r.Key) {
				fn(shard, r)
			}
		}
	}
}

// withOriginalWrites gives the key "tags" a content in all commits.
func withOriginalWrites(t *testing.T, commits []recordedCommit) {
	for _, commit := range commits {
		for i, change := range commit.changes {
			if change.Value != nil && isVersionOfTags(change.Key) {
				commit.changes[i] = withWrite(t, meta.Row{Key: change.Key, Value: change.Value}, originalWrite, "")
			}
		}
	}
}

// The history that continues has the version too, in the slot that the rewrite has not reached.
func TestARewriteDuringASplitIsNotUndone(t *testing.T) {
	for _, test := range []splitFork{
		{script: "versions" + splitWrites + ">1", common: 1, rewritten: true},
		{script: "versions" + splitWrites + ">1", idle: true, rewritten: true},
		{script: ">1" + splitWrites + ">0", idle: true, rewritten: true},
	} {
		test.run(t, 3, func(c *cluster, _, _, _ []string) {
			var served []ashlar.WriteID
			c.eachVersionOfTags(func(shard ashlar.ShardID, r meta.Row) {
				_, at, err := store.NewAdopter(c).Locate(c.Context(), r)
				must(c.T, err)
				if at.Shard == shard && bytes.Equal(at.Object("tags"), r.Key) {
					served = append(served, c.writeAt(shard, r.Key))
				}
			})
			if !slices.Equal(served, c.writes) {
				c.Errorf("the version has the writes %d, and the disks have %d", served, c.writes)
			}
		})
	}
}

// rewrittenInTwoParts serves the object "a" with two extents of 4+2 pieces, and returns its row and that of a
// rewrite, which has other grants too. The writes of the rewrite are copiedWrite and the next but one.
func (c *cluster) rewrittenInTwoParts() (outdated, latest meta.Row) {
	key, code := slotOf(firstBucket).Object("a"), ashlar.Code{K: 4, M: 2}
	m := object(c.objects.put("a").rows[string(key)])
	encode := func(write ashlar.WriteID) meta.Row {
		m.Bytes, m.Extents = 2, row.FromExtents([]ashlar.Extent{
			{Part: 1, Write: write, Bytes: 1, StripeBytes: 1024, Large: code, Small: code},
			{Part: 2, Write: write + 2, Bytes: 1, StripeBytes: 1024, Large: code, Small: code},
		})
		value, err := row.Encode(m)
		must(c.T, err)
		return meta.Row{Key: key, Value: value}
	}
	outdated = encode(originalWrite)
	m.Acl = []byte("grants")
	c.objects.apply(meta.Put{Key: key, Value: outdated.Value}).serve()
	_, err := store.MendBuckets(c.Context(), c)
	must(c.T, err)
	return outdated, encode(copiedWrite)
}

// adopterWith finds all pieces, except that the disks respond in this way for the original write.
func (c *cluster) adopterWith(held, lacking int) *store.Adopter {
	adopter := store.NewAdopter(c)
	adopter.CountPiecesWith(func(_ context.Context, s ashlar.Stripe) (int, int) {
		if s.ID.Write() == originalWrite {
			return held, lacking
		}
		return s.Code.Pieces(), 0
	})
	return adopter
}

func TestSilentDisksAndStrayPiecesDoNotDecideWhatIsFreed(t *testing.T) {
	for _, test := range []struct {
		held, lacking int
		want          ashlar.WriteID
	}{
		{0, 1, originalWrite}, {3, 2, originalWrite}, {4, 2, originalWrite},
		{0, 3, copiedWrite}, {1, 5, copiedWrite}, {3, 3, copiedWrite},
	} {
		withCluster(t, fmt.Sprint(test.held, " held, ", test.lacking, " lacking"), func(c *cluster) {
			_, latest := c.rewrittenInTwoParts()
			must(c.T, c.adopterWith(test.held, test.lacking).Add(c.Context(), latest))
			if got := c.writeAt(1, latest.Key); got != test.want {
				c.Errorf("the version has write %d, want %d", got, test.want)
			}
		})
	}
}

// The repair of a split finds the outdated row in the serving slot, and only its first extent freed.
func TestAnOutdatedRowIsRenewedAlthoughSomeOfItsPiecesAreFreed(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		outdated, latest := c.rewrittenInTwoParts()
		adopter, at := c.adopterWith(0, 6), place{1, slotOf(firstBucket)}
		rows := []movedRow{{Row: latest, sure: true, guard: 2}, {Row: outdated, from: at, sure: true, guard: 1}}
		if rejected, err := addVersion(c.Context(), adopter, rows, at); rejected || err != nil {
			c.Fatalf("the version was not added: %v", err)
		}
		if differs, err := adopter.Differs(c.Context(), latest); differs || err != nil {
			c.Errorf("the version does not have its latest row: %v", err)
		}
	})
}
