// SPDX-License-Identifier: Apache-2.0

package savedtest

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"time"
)

// Filled returns a T in which each exported field has a value of its own, which depends only on the field's path.
// Booleans are true, and slices and maps have one element. Structs of other modules stay zero, except addresses and times.
func Filled[T any]() (value T) {
	fill("", reflect.ValueOf(&value).Elem())
	return value
}

func fill(path string, v reflect.Value) {
	sum := sha256.Sum256([]byte(path))
	number := binary.BigEndian.Uint64(sum[:])
	address := netip.AddrFrom16([16]byte(sum[:]))
	for _, known := range []any{address, netip.PrefixFrom(address, 128), netip.AddrPortFrom(address, uint16(number)), time.Unix(int64(number>>33), 0).UTC()} {
		if v.Type() == reflect.TypeOf(known) {
			v.Set(reflect.ValueOf(known))
		}
	}
	switch kind := v.Kind(); {
	case v.CanInt():
		v.SetInt(int64(max(number>>(65-v.Type().Bits()), 1)))
	case v.CanUint():
		v.SetUint(max(number>>(64-v.Type().Bits()), 1))
	case v.CanFloat():
		v.SetFloat(float64(number >> 48))
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(fmt.Sprintf("%x", sum[:4]))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(path, v.Elem())
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(path, v.Index(0))
	case kind == reflect.Array:
		for i := range v.Len() {
			fill(fmt.Sprint(path, i), v.Index(i))
		}
	case kind == reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fill(path+" key", key)
		fill(path, value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case isOwnStruct(v):
		for field, value := range v.Fields() {
			if field.IsExported() || field.Anonymous {
				fill(pathTo(path, field.Name, field), value)
			}
		}
	}
}

// pathTo returns the path of a field with the given name. As in JSON, the fields of an embedded model.Fault belong to
// the outer struct. So a struct may take its cause and remedy from that type, and still match its recordings.
func pathTo(path, name string, field reflect.StructField) string {
	if field.Anonymous && field.Name == "Fault" {
		return path
	}
	return path + "." + name
}

func isOwnStruct(v reflect.Value) bool {
	if v.Kind() != reflect.Struct {
		return false
	}
	return v.Type().Name() == "" || strings.HasPrefix(v.Type().PkgPath(), "picot.dev/")
}
