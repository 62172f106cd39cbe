package replica

// Pebble trusts that its files are of one moment. In a copy that was made file by file they may not be, and it
// would open a state that never existed.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

var errMixedFiles = errors.New("its files are of different moments")

// isDamage reports whether a store has failed to open because of its files' content, or because one is missing.
func isDamage(err error) bool {
	return pebble.IsCorruptionError(err) || errors.Is(err, errMixedFiles) || errors.Is(err, os.ErrNotExist) ||
		err != nil && strings.Contains(err.Error(), "object size mismatch") // Pebble has no value for it
}

// checkFiles rejects what no crash can leave. Pebble reports the files that cannot be read.
func checkFiles(fs vfs.FS, dir string) error {
	names, _ := fs.List(dir)
	var manifests []uint64
	var options uint64
	var hasData bool
	for _, name := range names {
		var turn, number uint64
		if _, err := fmt.Sscanf(name, "marker.manifest.%d.MANIFEST-%d", &turn, &number); err == nil {
			manifests = append(manifests, number)
		} else if _, err := fmt.Sscanf(name, "OPTIONS-%d", &number); err == nil {
			options = max(options, number)
		}
		hasData = hasData || strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".log")
	}
	switch {
	case len(manifests) == 0 && hasData:
		return fmt.Errorf("%w: no manifest is marked as current", errMixedFiles)
	case len(manifests) == 0:
		return nil
	// A crash can leave two markers as well. But an opening removes the earlier one before it writes its options,
	// and those of the opening that has crashed precede its manifest.
	case len(manifests) > 1 && options > slices.Max(manifests):
		return fmt.Errorf("%w: several manifests are marked as current", errMixedFiles)
	}
	return checkLogs(fs, dir, fmt.Sprintf("MANIFEST-%06d", slices.Max(manifests)))
}

// firstSequence is the sequence number of a store's first write.
const firstSequence = 10

// checkLogs looks for a gap in the sequence numbers. The store ingests no tables, which would leave gaps.
func checkLogs(fs vfs.FS, dir, manifest string) error {
	fields, err := readManifest(fs, fs.PathJoin(dir, manifest))
	if err != nil {
		return err
	}
	logs, err := wal.Scan(wal.Dir{FS: fs, Dirname: dir})
	if err != nil {
		return err
	}
	next := max(fields[tagLastSequence]+1, firstSequence)
	for i, log := range logs {
		if uint64(log.Num) < fields[tagFirstLog] {
			continue
		}
		first, end, err := sequencesOf(log, i == len(logs)-1)
		if first > next {
			return fmt.Errorf("%w: the writes before log %v are missing", errMixedFiles, log.Num)
		}
		if err != io.EOF {
			break
		}
		next = max(next, end)
	}
	return nil
}

// sequencesOf returns the range of a log's sequence numbers, and the error that has ended it.
func sequencesOf(log wal.LogicalLog, onlyFirst bool) (first, end uint64, err error) {
	reader := log.OpenForRead()
	defer reader.Close()
	p := make([]byte, batchrepr.HeaderLen)
	for first == 0 || !onlyFirst {
		batch, _, err := reader.NextRecord()
		if err == nil {
			_, err = io.ReadFull(batch, p)
		}
		if err != nil {
			return first, end, err
		}
		header, _ := batchrepr.ReadHeader(p)
		if first == 0 {
			first = uint64(header.SeqNum)
		}
		end = uint64(header.SeqNum) + uint64(header.Count)
	}
	return first, end, nil
}

// The tags with which a record of Pebble's manifest begins. Its decoder is not exported.
const (
	tagComparer, tagFirstLog, tagNextFile, tagLastSequence = 1, 2, 3, 4
	tagPreviousLog, tagNewBacking, tagOldBacking           = 9, 105, 106
)

// readManifest returns the greatest value of each of those tags.
func readManifest(fs vfs.FS, path string) (map[uint64]uint64, error) {
	file, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	fields, records := map[uint64]uint64{}, record.NewReader(file, 0)
	for {
		var edit []byte
		next, err := records.Next()
		if err == nil {
			edit, err = io.ReadAll(next)
		}
		if err == io.EOF || record.IsInvalidRecord(err) {
			return fields, nil
		}
		if err != nil {
			return nil, err
		}
		readEdit(bytes.NewBuffer(edit), fields)
	}
}

func readEdit(edit *bytes.Buffer, fields map[uint64]uint64) {
	number := func() uint64 {
		n, _ := binary.ReadUvarint(edit) // 0 at the end
		return n
	}
	for {
		tag := number()
		value := number()
		switch tag {
		case tagComparer:
			edit.Next(int(uint16(value)))
		case tagNewBacking:
			number()
		case tagFirstLog, tagNextFile, tagLastSequence, tagPreviousLog, tagOldBacking:
			fields[tag] = max(fields[tag], value)
		default:
			return
		}
	}
}
