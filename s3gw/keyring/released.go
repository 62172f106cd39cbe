package keyring

// Remedy tells an operator what to do about ErrMismatch. Its value is released, so it has the flag's former name,
// which still works. Ashlar's own messages have the current one.
const Remedy = remedyStart + "--abandon-key NAME`"
