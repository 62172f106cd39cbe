package inventory

import (
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"ashlar/s3gw/s3"
)

// csvFile writes CSV as AWS does: compressed, without a header, every value in quotes.
type csvFile struct {
	*gzip.Writer
	columns []column
	line    []byte
}

func newCSV(out io.Writer, columns []column) encoder {
	return &csvFile{Writer: gzip.NewWriter(out), columns: columns}
}

func csvSchema(columns []column) string { return strings.Join(fieldsOf(columns), ", ") }

func (f *csvFile) add(e entry) error {
	b := f.line[:0]
	for _, c := range f.columns {
		b = append(b, '"')
		if v := c.value(e); v.set {
			b = appendCell(b, c.kind, v)
		}
		b = append(b, '"', ',')
	}
	b[len(b)-1] = '\n'
	f.line = b
	_, err := f.Write(b)
	return err
}

func appendCell(b []byte, k kind, v cell) []byte {
	switch k {
	case kindKey:
		// Of the characters that start a formula in a spreadsheet, URL encoding spares this one.
		key, dash := strings.CutPrefix(v.text, "-")
		if dash {
			b = append(b, "%2D"...)
		}
		return s3.AppendEscaped(b, key, true)
	case kindFlag:
		return strconv.AppendBool(b, v.number != 0)
	case kindNumber:
		return strconv.AppendInt(b, v.number, 10)
	case kindTime:
		return append(b, s3.Timestamp(time.UnixMilli(v.number))...)
	}
	return append(b, strings.ReplaceAll(v.text, `"`, `""`)...)
}
