package journaling

import (
	"context"
	"encoding/json"
	"reflect"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

type failingStore struct {
	meta.Store
	err error
}

func (s failingStore) Get(context.Context, ashlar.ShardID, []byte) (meta.Row, error) {
	return meta.Row{}, s.err
}

func checkpointOf(session, number uint64) journal.Stream {
	return journal.Stream{Kind: journal.Checkpoint, Session: session, Number: number}
}

func TestWhichStripesAreNeeded(t *testing.T) {
	changes := func(session uint64) journal.Stream { return journal.Stream{Session: session} }
	mapOf := func(session, epoch uint64) journal.Stream {
		return journal.Stream{Kind: journal.Map, Session: session, Number: epoch}
	}
	code := ashlar.Code{K: 1, M: 2}
	extentOf := func(s journal.Stream) *extent { return &extent{Stream: s, Extent: span{Code: code}.extent(0)} }
	restored := func(_ *head, m *topology.Map) { m.Restore.Created = topology.KeepAll }
	newCheckpoint := func(h *head, _ *topology.Map) { h.replace(*extentOf(checkpointOf(30, 2)), 0) }
	for name, c := range map[string]struct {
		stream journal.Stream
		part   uint32
		edit   func(*head, *topology.Map)
		needed bool
	}{
		"before the checkpoint":        {changes(20), 4, nil, false},
		"after the checkpoint":         {changes(20), 5, nil, true},
		"the last that counts":         {changes(20), 8, nil, true},
		"of a deposed leader":          {changes(20), 9, nil, false},
		"of an unlisted session":       {changes(25), 0, nil, false},
		"beyond the head":              {changes(30), 99, nil, true},
		"of a later session":           {changes(31), 0, nil, true},
		"replaced in its session":      {changes(30), 1, newCheckpoint, false},
		"the checkpoint":               {checkpointOf(20, 5), 0, nil, true},
		"an earlier checkpoint":        {checkpointOf(20, 2), 0, nil, false},
		"an abandoned checkpoint":      {checkpointOf(20, 8), 0, nil, false},
		"the next checkpoint":          {checkpointOf(30, 1), 0, nil, true},
		"the next one of its session":  {checkpointOf(30, 3), 0, newCheckpoint, true},
		"a former one of its session":  {checkpointOf(30, 1), 0, newCheckpoint, false},
		"the map":                      {mapOf(20, 7), 0, nil, true},
		"an earlier map":               {mapOf(20, 6), 0, nil, false},
		"the next map":                 {mapOf(30, 7), 0, nil, true},
		"any map before the first":     {mapOf(20, 6), 0, func(h *head, _ *topology.Map) { h.Map = nil }, true},
		"of an earlier history":        {changes(19), 0, nil, false},
		"from before a restore":        {changes(19), 0, restored, true},
		"replaced since a restore":     {changes(20), 0, restored, false},
		"of a broken journal":          {changes(20), 0, func(h *head, _ *topology.Map) { h.Broken = true }, true},
		"of an inconsistent head":      {changes(20), 0, func(h *head, _ *topology.Map) { h.Changes[1].From = 9 }, true},
		"of a head that lists nothing": {changes(20), 0, func(h *head, _ *topology.Map) { h.Changes = nil }, true},
		"of a head from a backup":      {changes(20), 0, func(_ *head, m *topology.Map) { m.Restore.Run = ashlar.ID{1} }, true},
		"of a shard the map lacks":     {journal.Stream{Shard: 1, Session: 20}, 0, nil, true},
	} {
		m := &topology.Map{Shards: make([]topology.Shard, 1)}
		h := &head{
			Version: headVersion, Root: 20, Changes: []span{{20, 5, 9, code}, {30, 0, 3, code}},
			Checkpoint: extentOf(checkpointOf(20, 5)), Map: extentOf(mapOf(20, 7)),
		}
		if c.edit != nil {
			c.edit(h, m)
		}
		value, _ := json.Marshal(h)
		needed, err := Needed(t.Context(), oneRow{Put: meta.Put{Value: value}}, m, ashlar.Owner{Key: c.stream.Key(), Part: c.part})
		if needed != c.needed || err != nil {
			t.Errorf("%s: needed is %t: %v", name, needed, err)
		}
	}
}

func TestAStripeIsNeededIfTheHeadCannotBeRead(t *testing.T) {
	m, owner := &topology.Map{Shards: make([]topology.Shard, 1)}, ashlar.Owner{Key: journal.Stream{Session: 1}.Key()}
	for name, c := range map[string]struct {
		store meta.Store
		fails bool
	}{
		"no head":         {failingStore{err: ashlar.E("get", "", ashlar.NotFound, nil)}, false},
		"no response":     {failingStore{err: errFault}, true},
		"a newer release": {oneRow{Put: meta.Put{Value: []byte(`{"version":2,"changes":"other"}`)}}, true},
		"a damaged field": {oneRow{Put: meta.Put{Value: []byte(`{"changes":[{"session":5}],"checkpoint":{"stream":{"Session":5}},"broken":1}`)}}, false},
	} {
		if needed, err := Needed(t.Context(), c.store, m, owner); !needed || (err != nil) != c.fails {
			t.Errorf("%s: needed is %t: %v", name, needed, err)
		}
	}
}

func TestTheInvariantsOfAHeadAtTheirBounds(t *testing.T) {
	needed := span{Session: 7, From: 3, End: 5}
	for name, c := range map[string]struct {
		head  head
		valid bool
	}{
		"an empty span":         {head{Changes: []span{{Session: 7, From: 3, End: 3}}}, true},
		"a reversed span":       {head{Changes: []span{{Session: 7, From: 4, End: 3}}}, false},
		"a session twice":       {head{Changes: []span{needed, needed}}, false},
		"old changes beside it": {head{Changes: []span{needed}, OldChanges: []span{{Session: 7, End: 3}, {Session: 7, From: 5, End: 6}}}, true},
		"its last one is old":   {head{Changes: []span{needed}, OldChanges: []span{{Session: 7, From: 4, End: 6}}}, false},
	} {
		if err := c.head.check(); (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestACheckpointReplacesAllBeforeIt(t *testing.T) {
	before, next := extent{Stream: checkpointOf(7, 2)}, extent{Stream: checkpointOf(8, 4)}
	h := head{Checkpoint: &before, Changes: []span{{Session: 7, From: 2, End: 5}, {Session: 8, End: 6}}, Weight: 90, Broken: true}
	h.replace(next, 70)
	want := head{
		Checkpoint: &next, Changes: []span{{Session: 8, From: 4, End: 6}}, Weight: 20,
		OldExtents: []extent{before}, OldChanges: []span{{Session: 7, From: 2, End: 5}, {Session: 8, End: 4}},
	}
	if !reflect.DeepEqual(h, want) {
		t.Errorf("%+v, want %+v", h, want)
	}
}
