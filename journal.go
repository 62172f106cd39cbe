package ashlar

// JournalWrite ends the id of every stripe of the metadata journal (daemon/meta/journal), so
// that an index or a footer suffices to tell them from the stripes of objects.
const JournalWrite WriteID = 0x6a6f75726e616c21

// JournalBucket returns the reserved bucket id in the owner of those stripes.
func JournalBucket() BucketID { return BucketID([]byte("ashlar journal\x00\x00")) }

// IsJournal reports whether the stripe belongs to the metadata journal.
func (s StripeID) IsJournal() bool { return s.Write() == JournalWrite }
