package placement

import (
	"context"
	"time"

	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// RecordFormats closes the cluster to releases that would misread these formats. It does so even
// while such a release runs, because the formats may be stored already.
func (s *service) RecordFormats(ctx context.Context, req *wire.RecordFormatsRequest) (*wire.HostOrderReply, error) {
	const op = "placement: record stored formats"
	return atLeader(ctx, s, op, wire.Formats_RecordFormats_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		formats := topology.StoredFormats(req.GetFormats())
		text := "the metadata now has " + formats.String()
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", text, func(m *state.Machine) error {
			m.RecordFormats(formats)
			return nil
		}))
	})
}

// SetDiskKeys is not audited, because its request has a secret.
func (s *service) SetDiskKeys(ctx context.Context, req *wire.SetDiskKeysRequest) (*wire.HostOrderReply, error) {
	const op = "placement: set the keys of the data disks"
	return atLeader(ctx, s, op, wire.Formats_SetDiskKeys_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		keys := wire.ToDiskKeys(req.GetKeys())
		return hostCommandReply(sched.obeyOperator(ctx, nil, "", "", func(m *state.Machine) error {
			return m.SetDiskKeys(time.Now(), keys.Version, keys.Sealed, keys.Names)
		}))
	})
}
