package wire

// tagsHeader carries WriteRequest.TagBytes with write-stripes, unless it is zero. A host that
// does not know the header cuts the body like any other, and the extent says how it did.
const tagsHeader = "Ashlar-Tag-Bytes"

// storageClassHeader carries WriteRequest.Class. A cluster has classes only while all hosts know it.
const storageClassHeader = "Ashlar-Storage-Class"

// noHandoffHeader is present with WriteRequest.NoHandoff. Hosts that know classes know it too.
const noHandoffHeader = "Ashlar-No-Handoff"

// expectedHeader carries WriteRequest.Expected. A host that does not know it takes more memory, and
// chooses the code by the body's length alone. The extent says how it did.
const expectedHeader = "Ashlar-Expected-Bytes"

// limitHeader and slowHeader carry WriteRequest.Pace. A host that does not know them measures the speed itself.
const limitHeader, slowHeader = "Ashlar-Rate-Limit", "Ashlar-Slow"

// TagInterval is the length of content to which encryption adds one tag.
const TagInterval = 64 << 10

// WithTags returns the length of the body that holds so many bytes of content.
func (r WriteRequest) WithTags(content uint64) uint64 {
	return content + (content+TagInterval-1)/TagInterval*uint64(r.TagBytes)
}
