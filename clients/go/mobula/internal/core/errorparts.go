package core

import (
	"crypto/x509"
	"iter"
	"net"
	"net/netip"
	"reflect"
	"strconv"
)

// Errors of the standard library have fields that the codec cannot send, such as the net.Addr of a net.OpError and the
// reflect.Type of a json.UnmarshalTypeError. Each such field is sent as a part: a list of byte strings from which an
// equivalent value is built.

// partCodec converts the values of one type, except its zero value. decode gets at least one string, and returns nil if
// they are malformed.
type partCodec struct {
	encode func(v any) [][]byte
	decode func(part [][]byte) any
}

var partCodecs = map[reflect.Type]partCodec{
	reflect.TypeFor[net.Addr]():            {encodeAddr, decodeAddr},
	reflect.TypeFor[reflect.Type]():        {encodeType, decodeType},
	reflect.TypeFor[*x509.Certificate]():   {encodeCertificates, decodeCertificate},
	reflect.TypeFor[[]*x509.Certificate](): {encodeCertificates, decodeCertificates},
	reflect.TypeFor[net.Conn]():            {}, // These two arrive as zero values.
	reflect.TypeFor[reflect.Value]():       {},
}

// partsOf returns the fields of a value of a wire type that are sent as parts.
func partsOf(v reflect.Value) (fields []reflect.Value) {
	if v.Kind() != reflect.Struct {
		return nil
	}
	for f, value := range v.Fields() {
		if f.Tag == partTag {
			fields = append(fields, value)
		}
	}
	return fields
}

// partTag marks such a field, and keeps the codec from sending it.
const partTag = `mobula:"-" part:""`

// withParts returns a new value that has the fields of an error, and then its parts.
func withParts(wireType reflect.Type) reflect.Value {
	return reflect.New(reflect.StructOf([]reflect.StructField{
		{Name: "Fields", Type: wireType}, {Name: "Parts", Type: reflect.TypeFor[[][][]byte]()},
	})).Elem()
}

// addParts returns what is sent for a value of a wire type.
func addParts(v reflect.Value) reflect.Value {
	fields := partsOf(v)
	if len(fields) == 0 {
		return v
	}
	parts := make([][][]byte, len(fields))
	for i, f := range fields {
		if encode := partCodecs[f.Type()].encode; encode != nil && !f.IsZero() {
			parts[i] = encode(f.Interface())
		}
	}
	both := withParts(v.Type())
	both.Field(0).Set(v)
	both.Field(1).Set(reflect.ValueOf(parts))
	return both
}

// takeParts decodes the parts in a value of withParts into its fields, and reports whether they were well-formed.
func takeParts(both reflect.Value) bool {
	fields := partsOf(both.Field(0))
	parts, _ := reflect.TypeAssert[[][][]byte](both.Field(1))
	if len(parts) != len(fields) {
		return false
	}
	for i, f := range fields {
		if decode := partCodecs[f.Type()].decode; decode != nil && len(parts[i]) > 0 {
			v := decode(parts[i])
			if v == nil {
				return false
			}
			f.Set(reflect.ValueOf(v))
		}
	}
	return true
}

// otherAddr stands for an address that is not of TCP, UDP or a Unix socket.
type otherAddr struct{ network, text string }

// Network implements net.Addr.
func (a otherAddr) Network() string { return a.network }

// String implements net.Addr.
func (a otherAddr) String() string { return a.text }

func encodeAddr(v any) [][]byte {
	a, _ := v.(net.Addr)
	return [][]byte{[]byte(a.Network()), []byte(a.String())}
}

func decodeAddr(part [][]byte) any {
	network, text := string(part[0]), string(part[len(part)-1])
	switch at, err := netip.ParseAddrPort(text); {
	case network == "tcp" && err == nil:
		return net.TCPAddrFromAddrPort(at)
	case network == "udp" && err == nil:
		return net.UDPAddrFromAddrPort(at)
	case network == "unix" || network == "unixgram" || network == "unixpacket":
		return &net.UnixAddr{Net: network, Name: text}
	default:
		return otherAddr{network, text}
	}
}

// otherType stands for a type that is not predeclared, because reflect cannot find a type by its name. It keeps the
// names and the kind. Its other methods are those of struct{}.
type otherType struct {
	reflect.Type
	text, name, path string
	kind             reflect.Kind
}

// String implements reflect.Type.
func (t otherType) String() string { return t.text }

// Name implements reflect.Type.
func (t otherType) Name() string { return t.name }

// PkgPath implements reflect.Type.
func (t otherType) PkgPath() string { return t.path }

// Kind implements reflect.Type.
func (t otherType) Kind() reflect.Kind { return t.kind }

// Method implements reflect.Type. Like the next two, it must not be promoted: the linker keeps all exported methods of
// a program that calls the method of reflect.
func (otherType) Method(int) reflect.Method { return reflect.Method{} }

// MethodByName implements reflect.Type.
func (otherType) MethodByName(string) (reflect.Method, bool) { return reflect.Method{}, false }

// Methods implements reflect.Type.
func (otherType) Methods() iter.Seq[reflect.Method] { return func(func(reflect.Method) bool) {} }

func encodeType(v any) [][]byte {
	t, _ := v.(reflect.Type)
	return [][]byte{[]byte(t.String()), []byte(t.Name()), []byte(t.PkgPath()), []byte(strconv.Itoa(int(t.Kind())))}
}

func decodeType(part [][]byte) any {
	kind, err := strconv.ParseUint(string(part[len(part)-1]), 10, 8)
	if err != nil || len(part) != 4 {
		return nil
	}
	if t := plain[reflect.Kind(kind)]; t != nil && t.String() == string(part[0]) {
		return t
	}
	return otherType{reflect.TypeFor[struct{}](), string(part[0]), string(part[1]), string(part[2]), reflect.Kind(kind)}
}

func encodeCertificates(v any) (part [][]byte) {
	all, _ := v.([]*x509.Certificate)
	if one, ok := v.(*x509.Certificate); ok {
		all = append(all, one)
	}
	for _, c := range all {
		if c != nil {
			part = append(part, c.Raw)
		}
	}
	return part
}

func decodeCertificates(part [][]byte) any {
	all := make([]*x509.Certificate, len(part))
	for i, raw := range part {
		var err error
		if all[i], err = x509.ParseCertificate(raw); err != nil {
			return nil
		}
	}
	return all
}

func decodeCertificate(part [][]byte) any {
	if all, ok := decodeCertificates(part).([]*x509.Certificate); ok {
		return all[0]
	}
	return nil
}
