package marks

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func TestTermsAreInTheOrderOfTheirWrites(t *testing.T) {
	record := func(id string, revision int64) *mvccpb.KeyValue {
		value, err := proto.Marshal(&Term{Id: id})
		if err != nil {
			t.Fatal(err)
		}
		return &mvccpb.KeyValue{Value: value, ModRevision: revision}
	}
	records := []*mvccpb.KeyValue{record("a", 9), record("b", 4)}
	terms, err := Terms(records)
	if err != nil || len(terms) != 2 || !proto.Equal(terms[0], &Term{Id: "b", Revision: 4}) || !proto.Equal(terms[1], &Term{Id: "a", Revision: 9}) {
		t.Errorf("%v: %v", terms, err)
	}
	if terms, err := Terms(append(records, &mvccpb.KeyValue{Value: []byte{0xff}})); err == nil {
		t.Errorf("a damaged record gives %v", terms)
	}
}
