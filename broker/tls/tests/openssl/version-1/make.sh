#!/usr/bin/env bash
# Writes the files beside this one again. Needs OpenSSL 3.0: from 3.2 on, these commands make version 3.
# Run it as `faketime 2020-01-01 ./make.sh`, so that the certificates are valid on machines whose clocks are behind.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
long=(-days 27000)

authority() { # <file> <key> <option>...
    openssl req -new -x509 -key "$2" -subj /CN=authority "${long[@]}" -out "$1" "${@:3}"
}

sign() { # <file> <key> <common name> <option>...
    openssl req -new -key "$2" -subj "/O=Plant/CN=$3" |
        openssl x509 -req -CA ca.crt -CAkey "$work/ca.key" "${long[@]}" -out "$1" "${@:4}"
}

openssl genrsa -out "$work/ca.key" 2048
openssl genrsa -out server.key 2048
openssl ecparam -name prime256v1 -genkey -noout -out client.key
authority ca.crt "$work/ca.key"
authority ca-with-another-key.crt server.key
authority ca-with-constraints.crt "$work/ca.key" -addext 'nameConstraints=permitted;DNS:example.org'
sign server.crt server.key localhost
sign client.crt client.key meter-7
sign sha-1.crt client.key meter-8 -sha1
# The highest bit of this serial number makes its encoding one byte longer.
sign revoked.crt client.key meter-9 -set_serial 200
sign signed-by-client.crt client.key admin -CA client.crt -CAkey client.key

touch "$work/index"
echo 01 >"$work/number"
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=%s/index\ncrlnumber=%s/number\ndefault_md=sha256\n' "$work" "$work" >"$work/config"
as_ca=(-config "$work/config" -cert ca.crt -keyfile "$work/ca.key")
openssl ca "${as_ca[@]}" -revoke revoked.crt
openssl ca "${as_ca[@]}" -gencrl -crldays 27000 -out crl.pem
