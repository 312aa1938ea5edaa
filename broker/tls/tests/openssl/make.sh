#!/usr/bin/env bash
# Writes the files beside this one again, with the commands that people find in manuals.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
long=(-days 27000)

openssl ecparam -name prime256v1 -genkey -noout -out key.pem
openssl req -new -x509 -key key.pem -subj /CN=authority "${long[@]}" -out ca.pem
openssl req -new -key key.pem -subj /CN=server -out request.pem
# Without -extfile OpenSSL 3.0 makes a certificate of version 1.
openssl x509 -req -in request.pem -CA ca.pem -CAkey key.pem -set_serial 1 "${long[@]}" -out version-1.pem
openssl ec -aes128 -in key.pem -passout pass:secret -out encrypted-sec1.pem
openssl pkcs8 -topk8 -in key.pem -passout pass:secret -out encrypted-pkcs8.pem
openssl ecparam -name secp521r1 -genkey -noout -out p-521.pem
openssl ecparam -name secp256k1 -genkey -noout -out secp256k1.pem
openssl genpkey -algorithm ed448 -out ed448.pem
openssl genrsa -out rsa-1024.pem 1024
openssl ecparam -name prime256v1 -genkey -noout -param_enc explicit -out explicit.pem
openssl pkcs12 -export -in ca.pem -inkey key.pem -passout pass:secret -out both.p12
openssl x509 -in ca.pem -outform DER -out ca.der
openssl pkey -in key.pem -outform DER -out key.der
openssl pkey -in key.pem -pubout -out public.pem
openssl x509 -in ca.pem -trustout -addtrust clientAuth -out trusted.pem
openssl crl2pkcs7 -nocrl -certfile ca.pem -out chain.p7b
