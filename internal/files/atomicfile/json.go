package atomicfile

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
)

// WriteJSON is like [Write] for the JSON encoding of v.
func WriteJSON(path string, v any, mode fs.FileMode) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return Write(path, data, mode)
}

// ReadJSON decodes a file into v. A missing file is not an error: found is false, and v is unchanged.
func ReadJSON(path string, v any) (found bool, err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return true, err
	}
	return true, json.Unmarshal(data, v)
}
