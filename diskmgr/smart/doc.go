// Package smart knows what a disk says of itself: the six numbers that decide,
// its own verdict, and where the one who may ask leaves them for those who may not.
//
// Asking needs a capability (CAP_SYS_RAWIO, and CAP_SYS_ADMIN for NVMe) that the
// daemon does not have. `ashlar disk smart`, started by ashlar-smart.timer, has it: it
// runs smartctl for every claimed disk and writes one file for each to
// /run/ashlar/smart. The daemon and `ashlar disk list` read these files; one that
// is missing, unreadable or older than MaxAge says nothing.
//
//	smartctl --json ──► Parse ──► Facts ──► Write ──► /run/ashlar/smart/ID.json ──► Read
//
// ID is the disk's id, because drives behind a bridge can share a serial number.
// A file is one JSON object, replaced as a whole: version 1, the fields of Facts.
// Fields are only ever added; a reader passes over those that it does not know,
// and over files of another version.
//
// A count of errors is a concern only while it grows, and a warning must outlast a disk that stops
// reporting it. So Track keeps what each log and counter last said in
// /var/lib/ashlar/smart/history/ID.json, which outlasts a reboot. If that file is lost, only what the
// disk reports now counts, as new.
package smart
