package ashlar

import "encoding/binary"

// A cluster with storage classes has several tables of placement groups, and a stripe's id names
// its table. In table 0 the first half of the id is a plain hash. In the others it is:
//
//	20 bits  the top of the hash of stripe 0, plus a multiple of the ordinal
//	44 bits  the table's number, masked with a hash of those 20 bits and the WriteID
//
// A plain hash passes for a given table once in 2^44 stripes. Such a stripe is then displaced like
// any other, and is moved to that table's disks.
const (
	tableMarkBits = 44
	tableMarkMask = 1<<tableMarkBits - 1
	// ordinalStep is odd, so that no two ordinals share their 20 bits, and near the golden ratio of
	// 2^20, so that they spread evenly.
	ordinalStep = 0x9e377
)

// TableStripesMax bounds the stripes of an extent that is not in table 0.
const TableStripesMax = 1 << (64 - tableMarkBits)

// stripeID returns the id of stripe n.
func (e Extent) stripeID(bucket BucketID, key string, n uint32) StripeID {
	if e.Table == 0 {
		return NewStripeID(bucket, key, e.Part, n, e.Write)
	}
	id := NewStripeID(bucket, key, e.Part, 0, e.Write)
	top := binary.BigEndian.Uint64(id[:8])>>tableMarkBits + uint64(n)*ordinalStep
	top %= TableStripesMax
	binary.BigEndian.PutUint64(id[:8], top<<tableMarkBits|(tableMask(top, e.Write)^uint64(e.Table)))
	return id
}

// Table returns the table of placement groups that the id names. A cluster without that table
// keeps the stripe in table 0.
func (id StripeID) Table() uint8 {
	head := binary.BigEndian.Uint64(id[:8])
	if t := head&tableMarkMask ^ tableMask(head>>tableMarkBits, id.Write()); t <= 0xff {
		return uint8(t)
	}
	return 0
}

// tableMask is the finalizer of splitmix64. It is part of the stored format.
func tableMask(top uint64, w WriteID) uint64 {
	x := uint64(w) + top*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return (x ^ x>>31) & tableMarkMask
}
