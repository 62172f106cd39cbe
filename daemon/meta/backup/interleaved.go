package backup

import (
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"

	"ashlar"
	"ashlar/daemon/meta"
)

// pageEncoder makes P frames, and reuses its buffers.
type pageEncoder struct {
	crypter       crypter
	rows, payload []byte
}

func (e *pageEncoder) frame(shard ashlar.ShardID, rows []meta.Row) []byte {
	e.rows = appendRows(e.rows[:0], rows)
	e.payload = slices.Grow(binary.LittleEndian.AppendUint32(e.payload[:0], uint32(shard)), s2.MaxEncodedLen(len(e.rows)))
	//lint:ignore SA1019 the backup format has S2 blocks, and earlier releases must read it
	block := s2.Encode(e.payload[4:cap(e.payload)], e.rows)
	return encodeFrame(framePage, e.crypter.seal(framePage, append(e.payload, block...)))
}

func decompress(shard ashlar.ShardID, payload []byte) ([]byte, error) {
	if len(payload) >= 4 && binary.LittleEndian.Uint32(payload) == uint32(shard) {
		if n, err := s2.DecodedLen(payload[4:]); err == nil && n <= frameBytesMax {
			if rows, err := s2.Decode(nil, payload[4:]); err == nil {
				return rows, nil
			}
		}
	}
	return nil, corrupt("a page of shard %d does not decode", shard)
}

func newShardReaders(n int) []shardReader {
	shards := make([]shardReader, n)
	for i := range shards {
		shards[i].shard = ashlar.ShardID(i)
	}
	return shards
}

func (d *reader) interleaved(shards []shardReader, v Visitor) error {
	for open := len(shards); open > 0; {
		kind, b, _, err := d.next()
		if err == nil && kind == framePage {
			b, err = d.crypter.open(kind, b)
		}
		if err != nil {
			return err
		}
		if len(b) < 4 || binary.LittleEndian.Uint32(b) >= uint32(len(shards)) {
			return corrupt("a frame of type %q belongs to no shard", kind)
		}
		s := &shards[binary.LittleEndian.Uint32(b)]
		if err := s.frame(kind, framePage, b, v); err != nil {
			return err
		}
		if s.ended {
			d.info.Rows += s.rows
			open--
		}
	}
	return nil
}

// WriteShard writes one shard's part of a stream, for Join.
func WriteShard(out io.Writer, shard ashlar.ShardID, rows Source) error {
	var e pageEncoder
	n, err := rows.pages(shard, func(page []meta.Row) error {
		_, err := out.Write(e.frame(shard, page))
		return err
	})
	if err == nil {
		_, err = out.Write(encodeFrame(frameEnd, numbered(shard, n)))
	}
	return err
}

// ReadShard is Read for what WriteShard wrote.
func ReadShard(in io.Reader, shard ashlar.ShardID, v Visitor) error {
	for s := (shardReader{shard: shard}); !s.ended; {
		frame, err := readFrame(in)
		if err == nil {
			err = s.frame(frame[0], framePage, payloadOf(frame), v)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Join makes a stream of what WriteShard wrote for each shard. It interleaves them, so that a
// restore writes to all at once. Info.Rows is not used.
func Join(ctx context.Context, out io.Writer, info Info, shards []io.Reader) error {
	w := newWriter(out)
	if err := w.begin(info, versionFor(info.Map)); err != nil {
		return err
	}
	var rows uint64
	for queue := slices.Clone(shards); len(queue) > 0; queue = queue[1:] {
		frame, err := readFrame(queue[0])
		if err == nil {
			err = w.write(frame)
		}
		switch {
		case err != nil:
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case frame[0] == frameEnd && len(payloadOf(frame)) == 12:
			rows += binary.LittleEndian.Uint64(payloadOf(frame)[4:])
		default:
			queue = append(queue, queue[0])
		}
	}
	return w.end(rows)
}
