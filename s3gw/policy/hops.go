package policy

import (
	"iter"
	"strconv"
)

// Hop is a sender that a forwarding header names, and that nobody has verified. A request is
// allowed only if it would also be allowed from each hop. So a proxy cannot lend its address or
// its TLS to its clients, and a forged header can only take permissions away.
type Hop struct {
	// Address is empty if the header does not reveal it. The hop can then have any address.
	Address string
	Secure  bool
	// TLSVersion is empty if it is not known.
	TLSVersion string
}

const sourceIP = "aws:sourceip"

// Senders yields the request as it came, and then as if it came from each of its hops. The hops
// are left out unless the loop's body has evaluated a condition on the connection.
func (r *Request) Senders() iter.Seq[*Request] {
	return func(yield func(*Request) bool) {
		if len(r.Hops) == 0 {
			yield(r)
			return
		}
		direct, matters := *r, false
		direct.Hops, direct.Values = nil, func(key string) []string {
			_, ofConnection := Hop{}.value(key)
			matters = matters || ofConnection
			return r.values(key)
		}
		if !yield(&direct) || !matters {
			return
		}
		for _, hop := range r.Hops {
			from := *r
			from.Hops, from.hop, from.Values = nil, &hop, func(key string) []string {
				if v, ofConnection := hop.value(key); ofConnection {
					return v
				}
				return r.values(key)
			}
			if !yield(&from) {
				return
			}
		}
	}
}

// Hop returns the hop that a request of Senders comes from, or nil if it is the request as it came.
func (r *Request) Hop() *Hop { return r.hop }

// Strictest returns Deny if decide denies one of the Senders, and otherwise its weakest decision.
func (r *Request) Strictest(decide func(*Request) Decision) Decision {
	weakest := Allow
	for from := range r.Senders() {
		d := decide(from)
		if d == Deny {
			return Deny
		}
		weakest = min(weakest, d)
	}
	return weakest
}

func (h Hop) value(key string) (values []string, ofConnection bool) {
	var v string
	switch key {
	case sourceIP:
		v = h.Address
	case "aws:securetransport":
		v = strconv.FormatBool(h.Secure)
	case "s3:tlsversion":
		v = h.TLSVersion
	default:
		return nil, false
	}
	if v == "" {
		return nil, true
	}
	return []string{v}, true
}

// varies reports whether a condition key can have any value. A condition on it then holds in a
// statement that denies, and fails in one that allows.
func (r *Request) varies(key string) bool {
	return r.Below && variesByObject(key) || key == sourceIP && r.hop != nil && r.hop.Address == ""
}
