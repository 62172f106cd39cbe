package inspect

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
)

// The results of a Verification, from best to worst.
const (
	Whole    = "WHOLE"
	Degraded = "DEGRADED" // pieces are missing or damaged, each stripe can lose one more
	AtRisk   = "AT RISK"  // a stripe can lose no further piece
	Lost     = "LOST"     // a stripe has fewer pieces than it needs
)

// Verification is what Verify found. Fields are only ever added.
type Verification struct {
	Verdict string `json:"verdict"`
	Disks   int    `json:"disks"`
	// Part: only what lies on the disks was checked, not what is missing.
	Part bool `json:"part"`
	// Codes counts the stripes by the good pieces that they have.
	Codes []CodeStripes `json:"codes"`
	// Stripes are those of Codes; Lacking have fewer pieces than their code makes.
	Stripes uint64 `json:"stripes"`
	Lacking uint64 `json:"stripes_lacking_pieces"`
	// Of the lacking stripes, AtRisk have just as many pieces as they need, Lost fewer,
	// though an object refers to them. Unknown have fewer, too, but nobody could say
	// whether anything refers to them.
	AtRisk  uint64 `json:"stripes_at_risk"`
	Lost    uint64 `json:"stripes_lost"`
	Unknown uint64 `json:"stripes_lost_or_leftover"`
	// Leftover stripes are in no other number: nothing refers to them, and they have no
	// more pieces than they need.
	Leftover uint64 `json:"stripes_leftover"`
	// Young stripes are in no other number either: they were being written or deleted
	// whenever they were looked at.
	Young uint64 `json:"stripes_young"`
	// Journal stripes hold metadata. They are in no other number, but their damaged pieces are.
	Journal uint64 `json:"stripes_of_journal"`
	// RowsAsked: it was necessary to ask the metadata what refers to stripes, and it told.
	RowsAsked bool `json:"rows_asked"`
	// Pieces are good, Twice are further good copies of pieces, as of a position that is moving.
	Pieces  uint64 `json:"pieces"`
	Twice   uint64 `json:"pieces_twice"`
	Damaged uint64 `json:"pieces_damaged"`
	// DamagedOn counts the damaged ones by the name of the disk.
	DamagedOn map[string]uint64 `json:"pieces_damaged_on"`
	// Bytes of data matched their checksums, those of deleted pieces that still lie there
	// included.
	Bytes          uint64 `json:"bytes_verified"`
	UnreadDevices  int    `json:"unread_devices"`
	UnreadSegments int    `json:"unread_segments"`
	// Incomplete names the first of the lacking stripes and what they lack.
	Incomplete []Incomplete `json:"incomplete"`
	// Objects names the first of those with stripes that are at risk, lost or unknown.
	Objects  []Object `json:"objects"`
	Problems []string `json:"problems"`
	Seconds  float64  `json:"seconds"`
}

// CodeStripes counts the stripes of one code: Have[n] have n good pieces.
type CodeStripes struct {
	Code string   `json:"code"`
	Have []uint64 `json:"have"`
}

// Incomplete is a stripe that lacks pieces.
type Incomplete struct {
	Stripe  string `json:"stripe"`
	Code    string `json:"code"`
	Missing []int  `json:"missing_pieces"`
}

// Object is the owner of a stripe, as its records name it.
type Object struct {
	Stripe string `json:"stripe"`
	Bucket string `json:"bucket_id,omitempty"`
	Key    string `json:"key,omitempty"`
	Part   uint32 `json:"part,omitempty"`
	Offset uint64 `json:"offset"`
	Code   string `json:"code"`
	Pieces int    `json:"pieces"`
	// Encrypted says that Bucket and Key are empty because only the running cluster can decrypt them.
	Encrypted bool `json:"encrypted,omitempty"`
}

// count adds a stripe.
func (r *Verification) count(f found) {
	r.pieces(f)
	i := slices.IndexFunc(r.Codes, func(c CodeStripes) bool { return c.Code == f.code.String() })
	if i < 0 {
		i = len(r.Codes)
		r.Codes = append(r.Codes, CodeStripes{f.code.String(), make([]uint64, f.code.Pieces()+1)})
	}
	r.Codes[i].Have[f.has]++
	r.Stripes++
	if f.has == f.code.Pieces() {
		return
	}
	r.Lacking++
	if len(r.Incomplete) < namedMax {
		r.Incomplete = append(r.Incomplete, Incomplete{hexOf(f.stripe), f.code.String(), f.missing()})
	}
}

func (r *Verification) pieces(f found) {
	r.Pieces += uint64(f.has)
	r.Twice += uint64(f.twice)
	r.damage(f)
}

// journal adds a stripe of the metadata journal. Those are written and deleted all the time.
func (r *Verification) journal(f found) {
	r.Journal++
	r.damage(f)
}

func (r *Verification) damage(f found) {
	r.Damaged += uint64(f.damaged)
	for _, disk := range f.on {
		r.DamagedOn[disk]++
	}
}

// limit adds a stripe that has no more pieces than it needs.
func (r *Verification) limit(f found, o Stripe, refers, known bool) {
	if known && !refers {
		r.pieces(f)
		r.Leftover++
		return
	}
	r.count(f)
	switch {
	case f.has == int(f.code.K):
		r.AtRisk++
	case known:
		r.Lost++
	default:
		r.Unknown++
	}
	if o.NamesKey != 0 {
		o.Bucket, o.Key = [16]byte{}, ""
	}
	if len(r.Objects) < namedMax {
		r.Objects = append(r.Objects, Object{
			Stripe: hexOf(f.stripe), Bucket: hexOf(o.Bucket), Key: o.Key, Part: o.Part, Offset: o.Offset, Code: f.code.String(), Pieces: f.has,
			Encrypted: o.NamesKey != 0,
		})
	}
}

// setStatus derives the overall result from the counts.
func (r *Verification) setStatus() {
	if r.Part {
		r.Codes, r.Lacking, r.Incomplete = nil, 0, nil
	}
	slices.SortFunc(r.Codes, func(a, b CodeStripes) int { return strings.Compare(a.Code, b.Code) })
	switch {
	case r.Lost+r.Unknown > 0:
		r.Verdict = Lost
	case r.AtRisk > 0:
		r.Verdict = AtRisk
	case r.Lacking > 0 || r.Damaged > 0 || r.UnreadDevices > 0 || r.UnreadSegments > 0:
		r.Verdict = Degraded
	default:
		r.Verdict = Whole
	}
	r.Codes, r.Incomplete = append([]CodeStripes{}, r.Codes...), append([]Incomplete{}, r.Incomplete...) // [] in JSON, not null
	r.Objects, r.Problems = append([]Object{}, r.Objects...), append([]string{}, r.Problems...)
}

// Render prints it for people.
func (r *Verification) Render(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%s   %d disks: %d pieces of %d stripes, %d bytes matched their checksums, in %.1f s\n", r.Verdict, r.Disks, r.Pieces, r.Stripes, r.Bytes, r.Seconds)
	if r.Part {
		fmt.Fprintln(w, "Not all disks of the cluster were given: missing pieces were not counted.")
	} else if len(r.Codes) > 0 {
		fmt.Fprintln(w, "CODE\tPIECES THERE\tSTRIPES")
		for _, c := range r.Codes {
			for n, stripes := range slices.Backward(c.Have) {
				if stripes > 0 || n == len(c.Have)-1 {
					fmt.Fprintf(w, "%s\t%d of %d\t%d\n", c.Code, n, len(c.Have)-1, stripes)
				}
			}
		}
	}
	for _, l := range []struct {
		n    uint64
		what string
	}{
		{r.Damaged, "pieces do not match their checksums, or cannot be read"},
		{uint64(r.UnreadDevices), "devices could not be read: what they hold counts as missing"},
		{uint64(r.UnreadSegments), "segments could not be read: what they hold counts as missing"},
		{r.Lacking, "stripes lack pieces; --json names the first 100 and what they lack"},
		{r.AtRisk, "stripes can lose no further piece"},
		{r.Lost, "stripes have fewer pieces than they need: their objects cannot be read from these disks"},
		{r.Unknown, "stripes have fewer pieces than they need: lost, or left over from a delete or an upload that ended early; the metadata was not asked, or could not tell"},
		{r.Leftover, "stripes with few pieces belong to nothing: left over from a delete or an upload that ended early, and freed in time"},
		{r.Young, "stripes were being written or deleted, and were not checked"},
		{r.Journal, "more stripes hold the metadata journal"},
		{r.Twice, "pieces are there twice, as while their place moves to another disk"},
	} {
		if l.n > 0 {
			fmt.Fprintf(w, "%d %s\n", l.n, l.what)
		}
	}
	for _, disk := range slices.Sorted(maps.Keys(r.DamagedOn)) {
		fmt.Fprintf(w, "  %d damaged pieces are on %s\n", r.DamagedOn[disk], disk)
	}
	if len(r.Objects) > 0 {
		fmt.Fprintln(w, "\nSTRIPE\tPIECES THERE\tBUCKET ID\tKEY\tPART\tOFFSET")
		for _, o := range r.Objects {
			if o.Encrypted {
				o.Bucket = "(encrypted)"
			}
			fmt.Fprintf(w, "%s\t%d of %s\t%s\t%q\t%d\t%d\n", o.Stripe, o.Pieces, o.Code, o.Bucket, o.Key, o.Part, o.Offset)
		}
	}
	for _, p := range r.Problems {
		fmt.Fprintln(w, p)
	}
	return w.Flush()
}
