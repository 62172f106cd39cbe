package health

import "cmp"

// QueueReport is what a gateway knows of the targets of events and of bucket replication. Each text
// describes one target or destination with that problem, or is empty.
type QueueReport struct {
	EventsFull, EventsBehind, ReplicationBehind string
	// Overload is about the gateway's own queue of requests: since when it rejects them, and for whom.
	Overload string
}

// queues raises what any gateway reports. All see the same targets, so one line for each of their codes is enough.
func (r *raiser) queues() {
	const repairTarget = "repair the target, or remove the notification rules that name it, which discards their events; see ashlar notify status"
	var all QueueReport
	for _, s := range gatewaysOf(r.f.Services) {
		q := s.Gateway.Queues
		all.EventsFull, all.EventsBehind = cmp.Or(all.EventsFull, q.EventsFull), cmp.Or(all.EventsBehind, q.EventsBehind)
		all.ReplicationBehind = cmp.Or(all.ReplicationBehind, q.ReplicationBehind)
		if q.Overload != "" {
			r.add(Overloaded, s.String(), "slow that client down with ashlar limit set, or give the gateway more memory, or add a gateway",
				"Gateway %s has had too little memory or time for all requests %s.", s.Name, oneLine(q.Overload))
		}
	}
	if all.EventsFull != "" {
		r.add(EventQueueFull, "", repairTarget, "An event queue is full, so the changes that fill it get 503: %s.", oneLine(all.EventsFull))
	}
	if all.EventsBehind != "" {
		r.add(EventsBehind, "", repairTarget, "Events wait for their target: %s.", oneLine(all.EventsBehind))
	}
	if all.ReplicationBehind != "" {
		r.add(ReplicationBehind, "", "ashlar replication status BUCKET", "Bucket replication is behind: %s.", oneLine(all.ReplicationBehind))
	}
}

// stateFreeBytes returns the least space that a host has for more metadata, or nil if none has said.
func stateFreeBytes(hosts []HostFacts) (least *uint64) {
	for _, h := range hosts {
		v := h.StateDir
		if free := v.Free - min(v.Free, v.Reserve); v.Size > 0 && (least == nil || free < *least) {
			least = &free
		}
	}
	return least
}
