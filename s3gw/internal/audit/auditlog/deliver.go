package auditlog

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/notify"
)

// messageBytesMax is below the default limits of Kafka and NATS.
const messageBytesMax = 512 << 10

// Deliver wraps the sender of a target, so that a batch is followed by its object requests.
func (l *Log) Deliver(send func(context.Context, *notify.Event) error) func(context.Context, *notify.Event) error {
	return func(ctx context.Context, e *notify.Event) (err error) {
		var r audit.Record
		var lines []byte
		if json.Unmarshal([]byte(e.AuditRecords), &r) == nil && r.Batch != nil {
			// A batch that is gone must not hold up the records behind it.
			if lines, err = l.fetch(ctx, r.Batch); err != nil && !ashlar.Is(err, ashlar.NotFound) && !ashlar.Is(err, ashlar.Corrupt) {
				return err
			}
		}
		err = send(ctx, e)
		for n := 1; err == nil && len(lines) > 0; n++ {
			end := min(len(lines)-1, messageBytesMax)
			end += max(0, bytes.IndexByte(lines[end:], '\n'))
			part := *e
			part.ID, part.AuditRecords = fmt.Sprintf("%s-%d", e.ID, n), string(bytes.ReplaceAll(lines[:end], []byte("\n"), []byte(",")))
			err, lines = send(ctx, &part), lines[end+1:]
		}
		return err
	}
}
