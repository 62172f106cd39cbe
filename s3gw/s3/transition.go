package s3

import (
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/lifecycle"
)

func parseTransition(r *lifecycle.Rule, n *node, classes []string) error {
	v, err := n.values("Days", "Date", "StorageClass", "NoncurrentDays", "NewerNoncurrentVersions")
	if err != nil {
		return err
	}
	t := lifecycle.Transition{Class: v["StorageClass"], Noncurrent: n.name != "Transition"}
	date, dated := v["Date"]
	if dated {
		if t.Date, err = midnight(date); err != nil {
			return err
		}
	}
	if !slices.Contains(classes, t.Class) {
		return undefinedClass(t.Class, classes)
	}
	daysName := "Days"
	if t.Noncurrent {
		daysName = "NoncurrentDays"
	}
	days, counted := v[daysName]
	keep, keeps := v["NewerNoncurrentVersions"]
	elements := 2
	if keeps {
		elements++
	}
	if len(v) != elements || counted == dated || t.Noncurrent && dated || !t.Noncurrent && keeps {
		return malformed("a transition has a storage class, and days or a date")
	}
	if counted {
		n, err := strconv.ParseInt(days, 10, 32)
		if err != nil {
			return badValue(daysName, days, "a whole number from 0 to 2147483647")
		}
		t.Days = int(n)
		if n < 0 {
			return E(InvalidArgument, "'"+daysName+"' in a transition must be nonnegative")
		}
	}
	if keeps {
		const message = "'NewerNoncurrentVersions' for NoncurrentVersionTransition action must be between 1 and 100"
		if t.Keep, err = positive("NewerNoncurrentVersions", keep, message); err != nil {
			return err
		}
		if t.Keep > noncurrentKeepMax {
			return E(InvalidArgument, message)
		}
	}
	r.Transitions = append(r.Transitions, t)
	return nil
}

func undefinedClass(class string, classes []string) error {
	why := "Transitions are not implemented: there is one storage class, so nothing could move."
	if len(classes) > 0 {
		why = "Transitions to this storage class are not implemented: the cluster has " + strings.Join(classes, ", ") + "."
	}
	return E(NotImplemented, why+" An operator adds a class with `ashlar class create`.").With("StorageClass", printable(class))
}

// checkTransitions rejects transitions of one rule that contradict each other or its expiration.
func checkTransitions(r *lifecycle.Rule) error {
	for i, t := range r.Transitions {
		expiresAfter, expiresOn := r.Days, r.Date
		if t.Noncurrent {
			expiresAfter, expiresOn = r.NoncurrentDays, t.Date
		}
		switch {
		case t.Date.IsZero() && !expiresOn.IsZero(), !t.Date.IsZero() && expiresAfter > 0:
			return E(InvalidRequest, "Found mixed 'Date' and 'Days' based Expiration and Transition actions in a lifecycle rule.")
		case expiresAfter > 0 && expiresAfter <= t.Days, !expiresOn.IsZero() && !expiresOn.After(t.Date):
			return E(InvalidArgument, "The expiration must be later than the transition to "+t.Class+".")
		}
		for _, earlier := range r.Transitions[:i] {
			switch {
			case earlier.Noncurrent != t.Noncurrent:
			case earlier.Class == t.Class:
				return E(InvalidRequest, "'StorageClass' must be different for the transitions of one rule.")
			case earlier.Date.IsZero() != t.Date.IsZero():
				return E(InvalidRequest, "Found mixed 'Date' and 'Days' based Transition actions in a lifecycle rule.")
			case earlier.Days == t.Days && earlier.Date.Equal(t.Date) && earlier.Keep == t.Keep:
				return E(InvalidArgument, "The transitions to "+earlier.Class+" and "+t.Class+" are due at the same time.")
			}
		}
	}
	return nil
}

func (w *Writer) transitions(r *lifecycle.Rule) {
	for _, t := range r.Transitions {
		element, days := "Transition", "Days"
		if t.Noncurrent {
			element, days = "NoncurrentVersionTransition", "NoncurrentDays"
		}
		w.Open(element)
		if t.Date.IsZero() {
			w.Int(days, int64(t.Days))
		} else {
			w.Time("Date", t.Date)
		}
		if t.Keep > 0 {
			w.Int("NewerNoncurrentVersions", int64(t.Keep))
		}
		w.Text("StorageClass", t.Class)
		w.Close(element)
	}
}
