/* A device with one of three TLS libraries, limited to P-256 where the library allows that.
 * Usage: device ADDRESS PORT NAME CA_IN_DER. It exits with 0 if it gets a CONNACK from a server with that name. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const unsigned char CONNECT[] = {0x10, 12, 0, 4, 'M', 'Q', 'T', 'T', 4, 2, 0, 0, 0, 0};
static unsigned char ca[4096], answer;
static size_t ca_bytes;
static int tcp;

#if defined(MBEDTLS)
#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>

static int any_bytes(void *unused, unsigned char *bytes, size_t count) { return getentropy(bytes, count); }

static int converse(const char *name) {
    static const mbedtls_ecp_group_id curves[] = {MBEDTLS_ECP_DP_SECP256R1, MBEDTLS_ECP_DP_NONE};
    mbedtls_x509_crt_profile profile = mbedtls_x509_crt_profile_default;
    mbedtls_net_context net = {tcp};
    mbedtls_x509_crt trusted;
    mbedtls_ssl_config config;
    mbedtls_ssl_context tls;
    profile.allowed_curves = MBEDTLS_X509_ID_FLAG(MBEDTLS_ECP_DP_SECP256R1);
    profile.allowed_mds = MBEDTLS_X509_ID_FLAG(MBEDTLS_MD_SHA256);
    mbedtls_x509_crt_init(&trusted);
    mbedtls_x509_crt_parse_der(&trusted, ca, ca_bytes);
    mbedtls_ssl_config_init(&config);
    mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT);
    mbedtls_ssl_conf_max_version(&config, MBEDTLS_SSL_MAJOR_VERSION_3, MBEDTLS_SSL_MINOR_VERSION_3);
    mbedtls_ssl_conf_rng(&config, any_bytes, NULL);
    mbedtls_ssl_conf_curves(&config, curves);
    mbedtls_ssl_conf_cert_profile(&config, &profile);
    mbedtls_ssl_conf_ca_chain(&config, &trusted, NULL);
    mbedtls_ssl_init(&tls);
    mbedtls_ssl_setup(&tls, &config);
    mbedtls_ssl_set_hostname(&tls, name);
    mbedtls_ssl_set_bio(&tls, &net, mbedtls_net_send, mbedtls_net_recv, NULL);
    int written = mbedtls_ssl_write(&tls, CONNECT, sizeof CONNECT);
    return written < 0 ? written : mbedtls_ssl_read(&tls, &answer, 1);
}

#elif defined(BEARSSL)
#include <bearssl.h>

static unsigned char subject[1024], buffer[BR_SSL_BUFSIZE_BIDI];
static size_t subject_bytes;

static void add_to_subject(void *unused, const void *bytes, size_t count) {
    memcpy(subject + subject_bytes, bytes, count);
    subject_bytes += count;
}

static int receive(void *unused, unsigned char *bytes, size_t count) {
    int received = read(tcp, bytes, count);
    return received > 0 ? received : -1;
}

static int transmit(void *unused, const unsigned char *bytes, size_t count) { return write(tcp, bytes, count); }

static int converse(const char *name) {
    br_x509_decoder_context decoder;
    br_x509_minimal_context verifier;
    br_ssl_client_context tls;
    br_sslio_context stream;
    br_x509_decoder_init(&decoder, add_to_subject, NULL);
    br_x509_decoder_push(&decoder, ca, ca_bytes);
    br_x509_trust_anchor trusted = {{subject, subject_bytes}, BR_X509_TA_CA, *br_x509_decoder_get_pkey(&decoder)};
    br_ssl_client_init_full(&tls, &verifier, &trusted, 1);
    br_ssl_engine_set_ec(&tls.eng, &br_ec_p256_m15);
    br_x509_minimal_set_ecdsa(&verifier, &br_ec_p256_m15, br_ecdsa_i15_vrfy_asn1);
    br_ssl_engine_set_buffer(&tls.eng, buffer, sizeof buffer, 1);
    br_ssl_client_reset(&tls, name, 0);
    br_sslio_init(&stream, &tls.eng, receive, NULL, transmit, NULL);
    br_sslio_write_all(&stream, CONNECT, sizeof CONNECT);
    br_sslio_flush(&stream);
    br_sslio_read(&stream, &answer, 1);
    return br_ssl_engine_last_error(&tls.eng);
}

#else
#include <wolfssl/options.h>
#include <wolfssl/ssl.h>

static int converse(const char *name) {
    wolfSSL_Init();
    WOLFSSL_CTX *config = wolfSSL_CTX_new(wolfSSLv23_client_method());
    wolfSSL_CTX_load_verify_buffer(config, ca, ca_bytes, WOLFSSL_FILETYPE_ASN1);
    wolfSSL_CTX_set_verify(config, WOLFSSL_VERIFY_PEER, NULL);
    WOLFSSL *tls = wolfSSL_new(config);
    wolfSSL_set_fd(tls, tcp);
    wolfSSL_check_domain_name(tls, name);
    int result = wolfSSL_write(tls, CONNECT, sizeof CONNECT);
    return wolfSSL_get_error(tls, result > 0 ? wolfSSL_read(tls, &answer, 1) : result);
}
#endif

int main(int count, char **arguments) {
    struct sockaddr_in server = {AF_INET, htons(atoi(arguments[2])), {inet_addr(arguments[1])}};
    ca_bytes = fread(ca, 1, sizeof ca, fopen(arguments[4], "rb"));
    tcp = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(tcp, (struct sockaddr *)&server, sizeof server) != 0) return 2;
    printf("the library's result is %d\n", converse(arguments[3]));
    return answer != 0x20;
}
