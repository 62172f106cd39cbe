package inventory

import (
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
)

// groupBytesMax bounds the values of a row group, which is held in memory until it is full.
const groupBytesMax = 16 << 20

var parquetTypes = [...]struct {
	node   parquet.Node
	schema string
}{
	kindText:   {parquet.String(), "binary %s (STRING)"},
	kindKey:    {parquet.String(), "binary %s (STRING)"},
	kindFlag:   {parquet.Leaf(parquet.BooleanType), "boolean %s"},
	kindNumber: {parquet.Leaf(parquet.Int64Type), "int64 %s"},
	kindTime:   {parquet.Timestamp(parquet.Millisecond), "int64 %s (TIMESTAMP(MILLIS,true))"},
}

func nullable(column int) bool { return column >= len(requiredColumns) }

func parquetSchema(columns []column) string {
	schema := "message s3.inventory {"
	for i, c := range columns {
		repetition := "required"
		if nullable(i) {
			repetition = "optional"
		}
		schema += fmt.Sprintf("  %s "+parquetTypes[c.kind].schema+";", repetition, c.name)
	}
	return schema + "}"
}

// orderedGroup keeps the order of its columns, which a parquet.Group sorts by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

type parquetFile struct {
	*parquet.Writer
	columns    []column
	row        [1]parquet.Row
	texts      []byte // of the row
	groupBytes int
}

func newParquet(out io.Writer, columns []column) encoder {
	root := orderedGroup{Group: parquet.Group{}}
	for i, c := range columns {
		// Plain values in pages of version 1 are what every reader knows.
		node := parquet.Encoded(parquetTypes[c.kind].node, &parquet.Plain)
		if nullable(i) {
			node = parquet.Optional(node)
		}
		root.Group[c.name] = node
		root.fields = append(root.fields, parquet.Group{c.name: node}.Fields()...)
	}
	w := parquet.NewWriter(out, parquet.NewSchema("s3.inventory", root), parquet.Compression(&parquet.Snappy), parquet.DataPageVersion(1))
	return &parquetFile{Writer: w, columns: columns}
}

func (f *parquetFile) add(e entry) error {
	f.row[0], f.texts = f.row[0][:0], f.texts[:0]
	for i, c := range f.columns {
		v, defined := c.value(e), 0
		if v.set && nullable(i) {
			defined = 1
		}
		f.row[0] = append(f.row[0], f.value(c.kind, v).Level(0, defined, i))
	}
	if _, err := f.WriteRows(f.row[:]); err != nil {
		return err
	}
	f.groupBytes += len(f.texts) + 8*len(f.columns)
	if f.groupBytes < groupBytesMax {
		return nil
	}
	f.groupBytes = 0
	return f.Flush()
}

func (f *parquetFile) value(k kind, v cell) parquet.Value {
	switch {
	case !v.set:
		return parquet.NullValue()
	case k == kindFlag:
		return parquet.BooleanValue(v.number != 0)
	case k == kindNumber, k == kindTime:
		return parquet.Int64Value(v.number)
	}
	f.texts = append(f.texts, v.text...)
	return parquet.ByteArrayValue(f.texts[len(f.texts)-len(v.text):])
}
