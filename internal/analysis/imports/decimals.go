package imports

import (
	"encoding/base64"
	"encoding/json"
	"math/big"
	"strings"
)

// alignDecimals returns stored with each encoded decimal replaced by the same number in fresh. It changes objects and arrays in place.
func alignDecimals(stored, fresh any) any {
	object, _ := stored.(map[string]any)
	switch fresh := fresh.(type) {
	case json.Number:
		if encodes(stored, fresh) || encodes(object["value"], fresh) { // the latter has a variable scale
			return fresh
		}
	case map[string]any:
		for name, value := range object {
			object[name] = alignDecimals(value, fresh[name])
		}
	case []any:
		list, _ := stored.([]any)
		for i := range min(len(list), len(fresh)) {
			list[i] = alignDecimals(list[i], fresh[i])
		}
	}
	return stored
}

// encodes reports whether v has the significant digits of n, in two's complement and Base64. The scale is in the schema, which is not stored.
func encodes(v any, n json.Number) bool {
	text, _ := v.(string)
	b, err := base64.StdEncoding.DecodeString(text)
	digits, ok := new(big.Int).SetString(strings.Replace(n.String(), ".", "", 1), 10)
	if err != nil || len(b) == 0 || !ok {
		return false
	}
	unscaled := new(big.Int).SetBytes(b)
	if b[0] >= 0x80 {
		unscaled.Sub(unscaled, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return strings.TrimRight(unscaled.String(), "0") == strings.TrimRight(digits.String(), "0")
}
