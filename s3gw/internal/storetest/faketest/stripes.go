package faketest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"

	"ashlar"
	"ashlar/daemon/wire"
)

// Stripes keeps whole extents in memory, by WriteID.
type Stripes struct {
	Mu         sync.Mutex
	Live       map[ashlar.WriteID]Extent
	DeleteErr  error // DeleteStripes answers it if set
	Deletes    int
	Ack        wire.Ack // of the last write
	BeforeRead func(wire.ReadRequest) error
}

// Extent is one write to Stripes.
type Extent struct {
	Bucket ashlar.BucketID
	Key    string
	Extent ashlar.Extent
	Data   []byte
}

func NewStripes() *Stripes { return &Stripes{Live: map[ashlar.WriteID]Extent{}} }

func (m *Stripes) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	var data []byte
	var err error
	if req.Bytes >= 0 { // a reader that knows the length does not look for the end
		data = make([]byte, req.Bytes)
		_, err = io.ReadFull(body, data)
	} else {
		data, err = io.ReadAll(body)
	}
	if err != nil {
		return ashlar.Extent{}, ashlar.E("test: write", req.Key, ashlar.Invalid, errors.New("hidden: "+err.Error()))
	}
	e := ashlar.Extent{
		Write: ashlar.NewWriteID(), Part: req.Part, Bytes: uint64(len(data)),
		StripeBytes: ashlar.MiB, SmallMax: 4096, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2},
	}
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Ack = req.Ack
	if len(data) > 0 {
		m.Live[e.Write] = Extent{req.Bucket, req.Key, e, data}
	}
	return e, nil
}

func (m *Stripes) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	if m.BeforeRead != nil {
		if err := m.BeforeRead(req); err != nil {
			return nil, err
		}
	}
	var parts [][]byte
	skip, left := req.Off, req.Length
	for _, e := range req.Extents {
		x, ok := m.Live[e.Write]
		if !ok || x.Bucket != req.Bucket || x.Key != req.Key || x.Extent != e {
			return nil, ashlar.E("test: read", req.Key, ashlar.NotFound, nil)
		}
		from := min(skip, uint64(len(x.Data)))
		n := min(left, uint64(len(x.Data))-from)
		parts = append(parts, x.Data[from:from+n])
		skip, left = skip-from, left-n
	}
	if skip > 0 || left > 0 {
		return nil, ashlar.E("test: read", req.Key, ashlar.Invalid, nil)
	}
	return io.NopCloser(bytes.NewReader(bytes.Join(parts, nil))), nil
}

func (m *Stripes) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Deletes++
	if m.DeleteErr != nil {
		return m.DeleteErr
	}
	for _, e := range extents {
		delete(m.Live, e.Write)
	}
	return nil
}

func (m *Stripes) Writes() []ashlar.WriteID {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	return slices.Sorted(maps.Keys(m.Live))
}
