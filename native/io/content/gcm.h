// Looks up the cipher in the system's libcrypto. Only the files of the library ostraka_chunks may include this (see
// chunks.cc).
#ifndef OSTRAKA_IO_GCM_H
#define OSTRAKA_IO_GCM_H

#include <openssl/crypto.h>
#include <openssl/evp.h>

namespace ostraka {

// Returns null if libcrypto lacks the cipher.
inline const EVP_CIPHER* gcm() {
  static const EVP_CIPHER* const cipher = [] {
    // By default libcrypto frees its state at exit, when a thread may still use it.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    return EVP_CIPHER_fetch(nullptr, "AES-256-GCM", nullptr);
  }();
  return cipher;
}

}  // namespace ostraka

#endif
