#!/bin/sh
# Writes the certificates of the tests of TLS, of the kinds that the commands in PostgreSQL's manual make.
# Needs OpenSSL 3.0: later versions do not write version 1. The keys protect nothing.
set -eu
cd "$(dirname "$0")"
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT

openssl genpkey -quiet -algorithm RSA -out peer.key
for name in root other intermediate; do
    openssl genpkey -quiet -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$scratch/$name.key"
done
cp peer.key "$scratch/peer.key"
cat >"$scratch/config" <<END
[ca]
default_ca = ca
database = $scratch/issued
new_certs_dir = $scratch
rand_serial = yes
default_md = sha256
policy = policy
[policy]
commonName = supplied
END

# sign FILE COMMON_NAME KEY ISSUER ISSUERS_KEY YEAR_OF_EXPIRY [EXTENSION...]. Without extensions it has version 1.
sign() {
    file=$1 name=$2 key=$scratch/$3.key issuer=$4 issuers_key=$scratch/$5.key year=$6
    shift 6
    printf '%s\n' "$@" >"$scratch/extensions"
    if [ $# -gt 0 ]; then set -- -extfile "$scratch/extensions"; fi
    if [ "$issuer" = "$file" ]; then
        set -- "$@" -selfsign
    else
        set -- "$@" -cert "$issuer.crt"
    fi
    : >"$scratch/issued"
    openssl req -new -key "$key" -subj "/CN=$name" -out "$scratch/request"
    openssl ca -batch -notext -config "$scratch/config" -keyfile "$issuers_key" -in "$scratch/request" \
        -startdate 20200101000000Z -enddate "${year}0101000000Z" -out "$file.crt" "$@"
    # A peer shows the intermediate certificates, too.
    case $issuer in "$file" | root | root_v1) ;; *) cat "$issuer.crt" >>"$file.crt" ;; esac
}

long=2120
authority=basicConstraints=critical,CA:TRUE
sign root root root root root $long $authority
sign other root other other other $long $authority
sign root_v1 old root root_v1 root $long
sign self_signed localhost peer self_signed peer $long $authority
sign self_signed_v1 localhost peer self_signed_v1 peer $long
sign v1 localhost peer root root $long
sign client_v1 clusterd peer root root $long
sign below_root_v1 localhost peer root_v1 root $long
sign expired localhost peer root root 2021
sign common_name localhost peer root root $long basicConstraints=CA:FALSE
sign address 127.0.0.1 peer root root $long subjectAltName=DNS:localhost
sign other_name localhost peer root root $long subjectAltName=DNS:elsewhere
sign for_clients localhost peer root root $long extendedKeyUsage=clientAuth
sign only_signs_certificates localhost peer root root $long $authority keyUsage=critical,keyCertSign
sign critical localhost peer root root $long 1.2.3.4=critical,ASN1:NULL

# below FILE [EXTENSION...]: a certificate of version 1 from an intermediate one with these extensions.
below() {
    leaf=$1
    shift
    sign intermediate intermediate intermediate root root $long "$@"
    sign "$leaf" localhost peer intermediate intermediate $long
}
below below_authority $authority
below below_v1
below below_no_authority basicConstraints=CA:FALSE
below below_no_signer $authority keyUsage=digitalSignature
below below_constrained $authority 'nameConstraints=permitted;DNS:example.com'

sign last last other root root $long $authority,pathlen:0
sign intermediate intermediate intermediate last other $long $authority
sign too_deep localhost peer intermediate intermediate $long
rm last.crt intermediate.crt
